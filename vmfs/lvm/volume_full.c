/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Tracks whether the volume's devices are refusing writes for lack of space. */
#include <errno.h>
#include <stdatomic.h>

#include "common/clock.h"
#include "common/log.h"
#include "common/tls.h"
#include "vmfs/lvm/volume_priv.h"

#define FORGET_NS 5000000000ull /* longer than any interval between retries */

static THREAD_LOCAL bool ignores_refusals;

void vmfs_volume_ignore_refusals(void)
{
	ignores_refusals = true;
}

uint64_t vmfs_volume_full_since(const struct vmfs_volume *vol)
{
	const uint64_t since = atomic_load(&vol->full_since_ns);

	return since && clock_boot_ns() < atomic_load(&vol->refused_ns) + FORGET_NS ? since : 0;
}

static void note_refusal(struct vmfs_volume *vol, uint64_t voff)
{
	const bool known = vmfs_volume_full_since(vol) != 0;
	const uint64_t now = clock_boot_ns();

	atomic_store(&vol->refused_voff, voff);
	atomic_store(&vol->refused_ns, now);
	if (!known)
		atomic_store(&vol->full_since_ns, now);
}

int volume_note_write(struct vmfs_volume *vol, uint64_t voff, int rc)
{
	if (rc == -ENOSPC && !ignores_refusals)
		note_refusal(vol, voff);
	/* A full LUN still accepts writes to the sectors that it has provisioned, so other successes prove nothing. */
	else if (!rc && atomic_load(&vol->full_since_ns) && atomic_load(&vol->refused_voff) == voff &&
		 atomic_exchange(&vol->full_since_ns, 0))
		log_info("volume", "the LUN accepts writes again");
	return rc;
}
