/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Raw device mappings: a descriptor, and a file of the volume that stands for a LUN. */
#include "common/mem.h"
#include "snapshot/chain/manage.h"

int rdm_make(struct snap_store *s, const char *path, const char *desc, const struct snap_rdm_params *p,
	     const char *sector_size, struct err *err)
{
	MEM_AUTO char *map = name_with(path, p->physical ? "-rdmp.vmdk" : "-rdm.vmdk"), *text = NULL;
	struct vmdk_extent x = { .type = VMDK_X_RDM, .file = map ? (char *)(uintptr_t)path_basename(map) : NULL };
	struct vmdk_desc_new n = { .type = p->physical ? VMDK_T_RDMP : VMDK_T_RDM, .ext = &x, .next = 1,
				   .adapter = p->adapter };
	struct vmdk_desc d = { 0 };
	uint8_t random[32];
	uint64_t bytes;
	size_t len;
	int r = map ? 0 : err_set(err, ERR_NOMEM, "%s", path);

	if (!r)
		r = snap_random(random, sizeof(random), err);
	if (!r)
		r = s->ops->map_lun(s, map, p->device, &bytes, err);
	if (r)
		return r;
	x.sectors = bytes / VMDK_SECTOR;
	n.random = random;
	r = vmdk_desc_make(&n, &d, err);
	if (!r && sector_size)
		r = vmdk_desc_set(&d, SNAP_KEY_SECTOR_SIZE, sector_size, err);
	if (!r)
		r = vmdk_desc_text(&d, &text, &len, err);
	if (!r)
		r = ss_replace_file(s, desc, text, len, err);
	if (r)
		(void)s->ops->unlink(s, map, NULL);
	vmdk_desc_fini(&d);
	return r;
}

int snap_disk_create_rdm(struct snap_store *s, const char *path, const struct snap_rdm_params *p,
			 struct err *err)
{
	struct begun b;
	int r = name_is_free(s, path, err);

	if (!r)
		r = begun_take(s, path, &b, err);
	return r ? r : begun_end(&b, rdm_make(s, path, b.part, p, NULL, err), false, err);
}

int snap_disk_is_rdm(struct snap_store *s, const char *path, char **map, bool *physical, struct err *err)
{
	struct vmdk_desc d;
	bool embedded;
	int r = desc_load(s, path, &d, &embedded, err);

	*map = NULL;
	if (r)
		return r;
	*physical = d.type == VMDK_T_RDMP;
	if (d.next == 1 && d.ext[0].type == VMDK_X_RDM) {
		*map = snap_resolve(s, path, d.ext[0].file);
		r = *map ? 0 : err_set(err, ERR_NOMEM, "%s", path);
	}
	vmdk_desc_fini(&d);
	return r;
}
