/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * A bridge forgets a silent guest's addresses, and without VLAN filtering never knows their tags.  So a packet socket
 * watches the tap.  Its filter passes only two kinds of frames, and ordinary traffic stays in the kernel:
 *
 * - From the guest with an unknown source.  That is learned, or reported if the tap's filter is about to drop the
 * frame.
 * - To the guest with a known source.  That address has moved elsewhere, as with VRRP, and is forgotten.
 */
#include "vmops/network/addresses.h"

#include <arpa/inet.h>
#include <linux/filter.h>
#include <linux/if_packet.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <netinet/if_ether.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/uio.h>

#define VLAN_MASK 0xfffu
#define HASH_FACTOR 0x9e3779b1u
#define HASH_MASK 0x7fffffffu /* the kernel needs a second instruction to compare a larger constant */
#define BLOCK 128u	      /* comparisons with one exit: a jump covers at most 255 instructions */
#define MAX_INSTRUCTIONS (VM_MAX_ADDRESSES + 64)
#define MAX_VNET_HEADER 64

static uint32_t hash_of(const struct vm_address *address)
{
	const uint8_t *a = address->mac;
	const uint32_t high = (uint32_t)a[0] << 24 | (uint32_t)a[1] << 16 | address->vlan;
	const uint32_t low = (uint32_t)a[2] << 24 | (uint32_t)a[3] << 16 | (uint32_t)a[4] << 8 | a[5];

	return (high * HASH_FACTOR + low) & HASH_MASK;
}

/* clang-format off */
#define LOAD_PROPERTY(which) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, (uint32_t)(SKF_AD_OFF + (which)))
#define COPY_TO_X BPF_STMT(BPF_MISC | BPF_TAX, 0)
#define IF_TO_GUEST(yes, no) LOAD_PROPERTY(SKF_AD_PKTTYPE), \
	BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, PACKET_OUTGOING, 0, 1), \
	BPF_STMT(BPF_RET | BPF_K, yes), BPF_STMT(BPF_RET | BPF_K, no)

/* Computes hash_of() the source. */
static const struct sock_filter compute_hash[] = {
	LOAD_PROPERTY(SKF_AD_VLAN_TAG_PRESENT), BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0, 1, 0),
	LOAD_PROPERTY(SKF_AD_VLAN_TAG), BPF_STMT(BPF_ALU | BPF_AND | BPF_K, VLAN_MASK), COPY_TO_X,
	BPF_STMT(BPF_LD | BPF_H | BPF_ABS, ETH_ALEN), BPF_STMT(BPF_ALU | BPF_LSH | BPF_K, 16),
	BPF_STMT(BPF_ALU | BPF_OR | BPF_X, 0), BPF_STMT(BPF_ALU | BPF_MUL | BPF_K, HASH_FACTOR), COPY_TO_X,
	BPF_STMT(BPF_LD | BPF_W | BPF_ABS, ETH_ALEN + 2), BPF_STMT(BPF_ALU | BPF_ADD | BPF_X, 0),
	BPF_STMT(BPF_ALU | BPF_AND | BPF_K, HASH_MASK),
};
static const struct sock_filter if_known[] = { IF_TO_GUEST(ETH_HLEN, 0) };
static const struct sock_filter if_unknown[] = { IF_TO_GUEST(0, ETH_HLEN) };
/* clang-format on */

static void emit(struct sock_fprog *program, const struct sock_filter *code, size_t n)
{
	for (size_t i = 0; i < n; i++)
		program->filter[program->len++] = code[i];
}

static int update_filter(const struct vm_addresses *addresses)
{
	struct sock_filter code[MAX_INSTRUCTIONS];
	struct sock_fprog program = { .filter = code };

	emit(&program, compute_hash, ARRAY_LEN(compute_hash));
	for (size_t i = 0; i < addresses->n; i++) {
		const uint8_t following = (uint8_t)(min_u64(addresses->n - i, BLOCK - i % BLOCK) - 1);
		const struct sock_filter compare = BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, hash_of(&addresses->known[i]),
							    following, following ? 0 : ARRAY_LEN(if_known));

		emit(&program, &compare, 1);
		if (!following)
			emit(&program, if_known, ARRAY_LEN(if_known));
	}
	emit(&program, if_unknown, ARRAY_LEN(if_unknown));
	return setsockopt(addresses->socket, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof(program));
}

int vm_addresses_watch(struct vm_addresses *addresses, const char *tap, const uint8_t own[6], struct err *err)
{
	const struct sockaddr_ll device = { .sll_family = AF_PACKET,
					    .sll_protocol = htons(ETH_P_ALL),
					    .sll_ifindex = (int)if_nametoindex(tap) };
	const int on = 1;

	memcpy(addresses->known[0].mac, own, ETH_ALEN);
	addresses->known[0].vlan = 0;
	addresses->n = 1;
	addresses->socket = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (addresses->socket < 0 || !device.sll_ifindex || update_filter(addresses) ||
	    setsockopt(addresses->socket, SOL_PACKET, PACKET_AUXDATA, &on, sizeof(on)) ||
	    bind(addresses->socket, (const struct sockaddr *)&device, sizeof(device)))
		return err_sys(err, errno, "cannot open a packet socket on %s", tap);
	return 0;
}

static void forget(struct vm_addresses *addresses, struct vm_address address)
{
	size_t kept = 0;

	for (size_t i = 0; i < addresses->n; i++)
		if (memcmp(&addresses->known[i], &address, sizeof(address)) != 0)
			addresses->known[kept++] = addresses->known[i];
	addresses->n = kept;
}

static void remember(struct vm_addresses *addresses, struct vm_address address)
{
	forget(addresses, address);
	if (addresses->n == VM_MAX_ADDRESSES)
		forget(addresses, addresses->known[0]);
	addresses->known[addresses->n++] = address;
}

static bool is_allowed(const struct vm_addresses *addresses, const struct vm_address *address)
{
	char mac[HV_MAC_TEXT];

	return hv_macs_have(addresses->allowed, hv_format_mac(address->mac, mac));
}

static bool take_frame(struct vm_addresses *addresses, char refused[HV_MAC_TEXT])
{
	alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(struct tpacket_auxdata))] = { 0 };
	struct ether_header header;
	struct sockaddr_ll from;
	struct msghdr message = { .msg_name = &from,
				  .msg_namelen = sizeof(from),
				  .msg_iov = &(struct iovec){ &header, sizeof(header) },
				  .msg_iovlen = 1,
				  .msg_control = control,
				  .msg_controllen = sizeof(control) };
	struct tpacket_auxdata details;
	struct vm_address address;

	if (recvmsg(addresses->socket, &message, 0) != sizeof(header))
		return false;
	memcpy(&details, control + CMSG_LEN(0), sizeof(details));
	memcpy(address.mac, header.ether_shost, ETH_ALEN);
	address.vlan = details.tp_vlan_tci & VLAN_MASK;
	if (from.sll_pkttype == PACKET_OUTGOING)
		forget(addresses, address);
	else if (is_allowed(addresses, &address))
		remember(addresses, address);
	else
		hv_format_mac(address.mac, refused);
	return true;
}

bool vm_addresses_learn(struct vm_addresses *addresses, char refused[HV_MAC_TEXT])
{
	unsigned taken = 0;

	*refused = '\0';
	while (taken < VM_MAX_ADDRESSES && take_frame(addresses, refused))
		taken++;
	if (taken)
		(void)update_filter(addresses);
	return *refused;
}

void vm_addresses_allow(struct vm_addresses *addresses, json_t *allowed)
{
	json_decref(addresses->allowed);
	addresses->allowed = json_incref(allowed);
	for (size_t i = addresses->n; i-- > 0;)
		if (!is_allowed(addresses, &addresses->known[i]))
			forget(addresses, addresses->known[i]);
	(void)update_filter(addresses);
}

bool vm_addresses_find_unallowed(const struct vm_addresses *addresses, json_t *set)
{
	char mac[HV_MAC_TEXT];
	bool any = false;

	for (size_t i = 0; i < addresses->n; i++)
		if (!is_allowed(addresses, &addresses->known[i]))
			any |= hv_macs_add(set, hv_format_mac(addresses->known[i].mac, mac));
	return any;
}

json_t *vm_addresses_save(const struct vm_addresses *addresses)
{
	json_t *saved = json_array();
	char mac[HV_MAC_TEXT];

	for (const struct vm_address *a = addresses->known; a < addresses->known + addresses->n; a++)
		json_array_append_new(saved, json_pack("[s, i]", hv_format_mac(a->mac, mac), a->vlan));
	return saved;
}

void vm_addresses_restore(struct vm_addresses *addresses, const json_t *saved)
{
	json_t *pair;
	size_t i;

	json_array_foreach(saved, i, pair) {
		struct vm_address address = { .vlan = json_integer_value(json_array_get(pair, 1)) & VLAN_MASK };

		if (hv_parse_mac(json_string_value(json_array_get(pair, 0)) ?: "", address.mac))
			remember(addresses, address);
	}
	(void)update_filter(addresses);
}

/* A RARP request, as ESXi and QEMU send: it needs no IP address. */
static bool announce(const struct vm_address *address, int tap_fd, size_t vnet_header_bytes)
{
	uint8_t zeroes[MAX_VNET_HEADER] = { 0 }, macs[2 * ETH_ALEN];
	uint16_t tag[] = { htons(ETH_P_8021Q), htons(address->vlan) }, type = htons(ETH_P_RARP);
	struct ether_arp request = { .ea_hdr = { htons(ARPHRD_ETHER), htons(ETH_P_IP), ETH_ALEN, sizeof(in_addr_t),
						 htons(ARPOP_RREQUEST) } };
	const struct iovec parts[] = {
		{ zeroes, vnet_header_bytes },
		{ macs, sizeof(macs) },
		{ tag, address->vlan ? sizeof(tag) : 0 },
		{ &type, sizeof(type) },
		{ &request, sizeof(request) },
		{ zeroes, ETH_ZLEN - ETH_HLEN - sizeof(request) },
	};

	memset(macs, 0xff, ETH_ALEN);
	memcpy(macs + ETH_ALEN, address->mac, ETH_ALEN);
	memcpy(request.arp_sha, address->mac, ETH_ALEN);
	memcpy(request.arp_tha, address->mac, ETH_ALEN);
	return writev(tap_fd, parts, ARRAY_LEN(parts)) > 0;
}

unsigned vm_addresses_announce(const struct vm_addresses *addresses, int tap_fd)
{
	int header_bytes; /* QEMU chooses it */
	unsigned sent = 0;

	if (ioctl(tap_fd, TUNGETVNETHDRSZ, &header_bytes) || header_bytes > MAX_VNET_HEADER)
		return 0;
	for (size_t i = 0; i < addresses->n; i++)
		sent += announce(&addresses->known[i], tap_fd, (size_t)header_bytes);
	return sent;
}
