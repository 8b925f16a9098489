/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Hosts that share a LUN: the boundary. */
#include "blockio/gate.h"
#include "common/checked.h"

static const char *const atomic_names[] = {
	[BIO_ATOMIC_NONE] = "none",
	[BIO_ATOMIC_FILE_LOCK] = "file lock",
	[BIO_ATOMIC_CAW] = "compare and write",
	[BIO_ATOMIC_RESERVE6] = "SCSI-2 reservation",
};

const char *bio_atomic_to_str(enum bio_atomic a)
{
	return (size_t)a < ARRAY_LEN(atomic_names) ? atomic_names[a] : "unknown";
}

int bio_atomic_probe(struct bio_dev *dev, uint64_t off, struct err *err)
{
	if (dev->info.read_only)
		return err_set(err, ERR_READ_ONLY, "%s: cannot test compare-and-write on a device that is open read-only", dev->name);
	if (off % dev->info.sector_size || !range_ok(off, dev->info.sector_size,
						     dev->info.size_bytes))
		return err_set(err, ERR_INVALID, "%s: no sector at %#llx", dev->name,
			       (unsigned long long)off);
	if (dev->gate)
		return bio_gate_probe(dev->gate, off, err);
	return dev->ops->probe ? dev->ops->probe(dev, off, err) : 0;
}

static int fence(struct bio_dev *dev, const struct fence_arg *arg, struct err *err)
{
	if (!dev->ops->fence)
		return err_set(err, ERR_UNSUPPORTED, "%s: no persistent reservations here",
			       dev->name);
	if (dev->info.read_only && arg->verb != FENCE_KEYS && arg->verb != FENCE_LIST)
		return err_set(err, ERR_READ_ONLY, "%s: fencing needs a writable open", dev->name);
	return dev->gate ? bio_gate_fence(dev->gate, arg, err) : dev->ops->fence(dev, arg, err);
}

int bio_fence_register(struct bio_dev *dev, uint64_t key, struct err *err)
{
	const struct fence_arg arg = { .verb = FENCE_REGISTER, .key = key };
	int r;

	if (!key)
		return err_set(err, ERR_INVALID, "%s: a reservation key of 0", dev->name);
	r = fence(dev, &arg, err);
	if (r == -EUSERS)
		return err_set(err, ERR_IO, "%s: the array has reached its limit of reservation keys for this LUN; "
			       "use fewer hosts or paths", dev->name);
	return r;
}

int bio_fence_unregister(struct bio_dev *dev, struct err *err)
{
	const struct fence_arg arg = { .verb = FENCE_UNREGISTER };

	return fence(dev, &arg, err);
}

int bio_fence_kill(struct bio_dev *dev, uint64_t victim_key, struct err *err)
{
	const struct fence_arg arg = { .verb = FENCE_KILL, .key = victim_key };

	if (!victim_key)
		return err_set(err, ERR_INVALID, "%s: a reservation key of 0", dev->name);
	return fence(dev, &arg, err);
}

int bio_fence_keys(struct bio_dev *dev, uint64_t *keys, int max, struct err *err)
{
	const struct fence_arg arg = { .verb = FENCE_KEYS, .keys = keys, .max = max };

	return fence(dev, &arg, err);
}

int bio_fence_list(struct bio_dev *dev, struct bio_registrant *list, int max, unsigned *type,
		   struct err *err)
{
	const struct fence_arg arg = { .verb = FENCE_LIST, .list = list, .max = max, .type = type };

	return fence(dev, &arg, err);
}

int bio_fence_mine(struct bio_dev *dev, uint64_t *key, struct err *err)
{
	const struct fence_arg arg = { .verb = FENCE_MINE, .keys = key };

	*key = 0;
	return fence(dev, &arg, err);
}

int bio_fence_has_aptpl(struct bio_dev *dev, struct err *err)
{
	const struct fence_arg arg = { .verb = FENCE_APTPL };

	return fence(dev, &arg, err);
}

bool bio_fence_may_be_volatile(const struct bio_dev *dev)
{
	return dev->how.flags & BIO_OPEN_VOLATILE_PR;
}
