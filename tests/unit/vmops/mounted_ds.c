/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Makes a test that is linked with --wrap=mounts_any see one mounted datastore, /ds. */

typedef bool mount_test(const char *source, const char *target, const void *ctx);
bool wrapped_mounts_any(mount_test *match, const void *ctx) __asm__("__wrap_mounts_any");

bool wrapped_mounts_any(mount_test *match, const void *ctx)
{
	return match("lun", "/ds", ctx);
}
