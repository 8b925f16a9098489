/* SPDX-License-Identifier: LGPL-2.1-or-later */
#ifndef LUNETTE_TESTS_VMTOOLS_SAMPLES_H
#define LUNETTE_TESTS_VMTOOLS_SAMPLES_H

/* clang-format off */
#define XDR(byte) "\0\0\0" byte
#define XDR_IPV4(bytes) XDR("\1") XDR("\4") bytes

/* One NIC with all optional parts, as Windows has them, and a default route. */
#define SAMPLE_NETWORK "SetGuestInfo  10 " XDR("\3") XDR("\1") \
	XDR("\1") XDR("\x11") "00:0c:29:78:9a:bc\0\0\0" \
	/* its address */ XDR("\1") XDR_IPV4("\xc0\0\2\7") XDR("\x18") XDR("\0") XDR("\1") XDR("\1") \
	/* DNS */ XDR("\1") XDR("\1") XDR("\3") "web\0" XDR("\0") XDR("\1") XDR_IPV4("\xc0\0\2\5") XDR("\0") \
	/* WINS */ XDR("\1") XDR_IPV4("\xc0\0\2\5") XDR_IPV4("\xc0\0\2\6") \
	/* DHCP */ XDR("\1") XDR("\1") XDR("\0") XDR("\0") \
	/* the route */ XDR("\1") XDR_IPV4("\0\0\0\0") XDR("\0") XDR("\1") XDR_IPV4("\xc0\0\2\1") \
	XDR("\0") XDR("\4") XDR("\0")
/* clang-format on */

#endif
