/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The last known contents of lock sectors, which save the read before an ATS.  A wrong one only miscompares. */
#include "lockmgr/driver/private.h"

#include "common/mem.h"

/* Primes, because locks lie at regular distances.  A full table has 8 MiB. */
#define SMALL_SECTORS 16381u
#define LARGE_SECTORS 2039u

struct image {
	uint64_t voff; /* 0: none */
	uint8_t sector[];
};

struct lkm_images {
	pthread_mutex_t mutex;
	size_t count;
	struct image *entry[];
};

void lkm_remember_locks(struct lkm *lkm)
{
	const size_t count = region_sector(&lkm->rg) == LOCK_BYTES ? SMALL_SECTORS : LARGE_SECTORS;
	struct lkm_images *images = mem_zalloc(sizeof(*images) + count * sizeof(struct image *));

	if (!images)
		return;
	pthread_mutex_init(&images->mutex, NULL);
	images->count = count;
	lkm->images = images;
}

void lkm_images_free(struct lkm *lkm)
{
	struct lkm_images *images = lkm->images;

	if (!images)
		return;
	for (size_t i = 0; i < images->count; i++)
		if (images->entry[i])
			mem_free(images->entry[i]);
	pthread_mutex_destroy(&images->mutex);
	mem_free(images);
}

void lkm_lock_seen(struct lkm *lkm, uint64_t voff, const void *sector)
{
	struct lkm_images *images = lkm ? lkm->images : NULL;
	struct image **entry;

	if (!images)
		return;
	pthread_mutex_lock(&images->mutex);
	entry = &images->entry[voff % images->count];
	if (!*entry)
		*entry = mem_alloc(sizeof(**entry) + region_sector(&lkm->rg));
	if (*entry) {
		(*entry)->voff = voff;
		memcpy((*entry)->sector, sector, region_sector(&lkm->rg));
	}
	pthread_mutex_unlock(&images->mutex);
}

bool lkm_image_take(struct lkm *lkm, uint64_t voff, void *sector)
{
	struct lkm_images *images = lkm->images;
	struct image *image;
	bool found;

	if (!images)
		return false;
	pthread_mutex_lock(&images->mutex);
	image = images->entry[voff % images->count];
	found = image && image->voff == voff;
	if (found) {
		memcpy(sector, image->sector, region_sector(&lkm->rg));
		image->voff = 0;
	}
	pthread_mutex_unlock(&images->mutex);
	return found;
}
