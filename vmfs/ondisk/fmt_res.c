/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "vmfs/ondisk/fmt_res.h"

#include "common/checked.h"
#include "vmfs/ondisk/fmt_cluster.h"

#define RES_SIGNATURE_V6 0x72666D64u

const char *vmfs_res_kind_to_str(enum vmfs_res_kind kind)
{
	static const char *const names[VMFS_RES_KINDS] = {
		"?", "FB", "SB", "PB", "FD", "PB2", "JB", "LFB",
	};

	return (unsigned)kind < VMFS_RES_KINDS ? names[kind] : "?";
}

const char *vmfs_res_kind_noun(enum vmfs_res_kind kind)
{
	static const char *const nouns[VMFS_RES_KINDS] = {
		"resource", "file block", "sub-block", "pointer block", "file descriptor", "pointer block",
		"journal block", "large file block",
	};

	return nouns[(unsigned)kind < VMFS_RES_KINDS ? kind : 0];
}

static uint32_t resource_bytes(const struct vmfs_geom *g, enum vmfs_res_kind kind)
{
	switch (kind) {
	case VMFS_RES_SB: return g->sb_bytes;
	case VMFS_RES_PB:
	case VMFS_RES_PB2: return g->pb_bytes;
	case VMFS_RES_FD: return g->fd_bytes;
	case VMFS_RES_JB: return g->journal_bytes;
	case VMFS_RES_LFB: return g->cluster_hdr_bytes;         /* header of its SFB cluster */
	default: return 0;
	}
}

static void hdr_load(const struct vmfs_geom *g, const struct vmfs_res_hdr_disk *s,
		     struct vmfs_res_hdr *h)
{
	memset(h, 0, sizeof(*h));
	h->r_per_c = le32_get(s->resources_per_cluster);
	h->c_per_g = le32_get(s->clusters_per_group);
	h->cg_off = le32_get(s->cg_off);
	h->resource_bytes = le32_get(s->resource_bytes);
	h->cg_bytes = le32_get(s->cg_bytes);
	h->num_resources = le32_get(s->num_resources) |
			   (uint64_t)le32_get(s->num_resources_hi) << 32;
	h->num_groups = le32_get(s->num_groups);
	h->bits_per_resource = 1;
	if (g->cluster_fmt->long_hdr) {
		h->flags = le32_get(s->flags);
		h->bits_per_resource = le32_get(s->bits_per_resource);
		h->parent_r_per_c = le32_get(s->parent_r_per_c);
		h->parent_c_per_g = le32_get(s->parent_c_per_g);
		h->parent_cg_bytes = le32_get(s->parent_cg_bytes);
		h->child_meta_off = le32_get(s->child_meta_off);
		h->converted_clusters = le32_get(s->converted_clusters);
		h->affinity_per_cluster = le16_get(s->affinity_per_cluster);
		h->affinity_per_resource = le16_get(s->affinity_per_resource);
	}
	if (h->r_per_c)
		h->num_clusters = div_up(h->num_resources, h->r_per_c);
}

/* VMFS-6: the SFB header says how its cluster groups lie in those of the LFBs. */
static int check_parent(const struct vmfs_geom *g, const char *name, const struct vmfs_res_hdr *h,
			struct err *err)
{
	uint64_t lfbs = (uint64_t)h->parent_r_per_c * h->parent_c_per_g;

	if (h->parent_cg_bytes == 0)
		return 0;
	if (h->parent_r_per_c > VMFS_MAX_R_PER_C || h->parent_c_per_g > 65536 || lfbs == 0 ||
	    lfbs % h->c_per_g ||
	    (h->parent_c_per_g + lfbs) * g->cluster_hdr_bytes != h->parent_cg_bytes)
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: parent R/C %u, C/CG %u, group size %u do not fit",
			       name, h->parent_r_per_c, h->parent_c_per_g, h->parent_cg_bytes);
	return 0;
}

static int check_counts(const struct vmfs_geom *g, enum vmfs_res_kind kind, uint64_t max_clusters,
			const struct vmfs_res_hdr *h, struct err *err)
{
	const char *name = vmfs_res_kind_to_str(kind);
	uint64_t groups = div_up(h->num_clusters, h->c_per_g);
	uint64_t most = kind == VMFS_RES_FB ? g->blocks :
			h->resource_bytes ? g->volume_bytes / h->resource_bytes : g->blocks;

	if (h->num_resources > most)
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: numResources %llu, the volume holds %llu", name,
			       (unsigned long long)h->num_resources, (unsigned long long)most);
	if (h->r_per_c == 0 && h->num_resources)
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: resourcesPerCluster 0 for %llu resources", name,
			       (unsigned long long)h->num_resources);
	if (h->num_clusters > max_clusters)
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: %llu clusters, addresses end at %llu", name,
			       (unsigned long long)h->num_clusters,
			       (unsigned long long)max_clusters);
	if (h->num_groups != groups)
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: numClusterGroups %u, expected %llu", name,
			       h->num_groups, (unsigned long long)groups);
	if (vmfs_res_file_length(g, h) > g->volume_bytes)
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: file of %llu bytes on a volume of %llu", name,
			       (unsigned long long)vmfs_res_file_length(g, h),
			       (unsigned long long)g->volume_bytes);
	return 0;
}

int vmfs_res_hdr_decode(const struct vmfs_geom *g, enum vmfs_res_kind kind, const void *buf,
			size_t len, struct vmfs_res_hdr *h, struct err *err)
{
	const char *name = vmfs_res_kind_to_str(kind);
	struct vmfs_res_hdr_disk s;
	uint32_t bytes = resource_bytes(g, kind), max_r_per_c;
	uint64_t max_clusters, cg_bytes;
	int rc;

	if (len < sizeof(s))
		return err_set(err, ERR_TRUNCATED, "%s resource header: %zu of %zu bytes", name, len,
			       sizeof(s));
	memcpy(&s, buf, sizeof(s));
	hdr_load(g, &s, h);
	g->cluster_fmt->limits(g, kind, &max_r_per_c, &max_clusters);
	if (g->cluster_fmt->long_hdr && le32_get(s.signature) != RES_SIGNATURE_V6)
		return err_set(err, ERR_BAD_MAGIC,
			       "%s resource header: signature %#x, expected %#x", name,
			       le32_get(s.signature), RES_SIGNATURE_V6);
	if (h->r_per_c > max_r_per_c || (h->r_per_c == 0 && !g->cluster_fmt->long_hdr))
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: resourcesPerCluster %u, expected 1..%u", name,
			       h->r_per_c, max_r_per_c);
	if (h->c_per_g == 0 || h->c_per_g > 65536)
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: clustersPerGroup %u, expected 1..65536", name,
			       h->c_per_g);
	if (h->cg_off < 512 || h->cg_off % 512 || h->cg_off > 64 * MIB)
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: clusterGroupOffset %#x, expected a multiple of 512"
			       " up to 64 MiB", name, h->cg_off);
	if (h->resource_bytes != bytes)
		return err_set(err, ERR_CORRUPT, "%s resource header: resourceSize %u, expected %u",
			       name, h->resource_bytes, bytes);
	cg_bytes = h->c_per_g * (g->cluster_hdr_bytes + (uint64_t)h->r_per_c * h->resource_bytes);
	if (h->cg_bytes != cg_bytes)
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: clusterGroupSize %u, expected %llu", name,
			       h->cg_bytes, (unsigned long long)cg_bytes);
	if (h->bits_per_resource != g->cluster_fmt->bits(kind))
		return err_set(err, ERR_CORRUPT,
			       "%s resource header: bitsPerResource %u, expected %u", name,
			       h->bits_per_resource, g->cluster_fmt->bits(kind));
	rc = check_parent(g, name, h, err);
	return rc < 0 ? rc : check_counts(g, kind, max_clusters, h, err);
}

void vmfs_res_hdr_encode(const struct vmfs_geom *g, const struct vmfs_res_hdr *h, void *buf)
{
	struct vmfs_res_hdr_disk s;

	memcpy(&s, buf, sizeof(s));
	s.resources_per_cluster = le32_of(h->r_per_c);
	s.clusters_per_group = le32_of(h->c_per_g);
	s.cg_off = le32_of(h->cg_off);
	s.resource_bytes = le32_of(h->resource_bytes);
	s.cg_bytes = le32_of(h->cg_bytes);
	s.num_resources = le32_of((uint32_t)h->num_resources);
	s.num_groups = le32_of(h->num_groups);
	s.num_resources_hi = le32_of((uint32_t)(h->num_resources >> 32));
	if (g->cluster_fmt->long_hdr) {
		s.signature = le32_of(RES_SIGNATURE_V6);
		s.version = le32_of(1);
		s.flags = le32_of(h->flags);
		s.affinity_per_cluster = le16_of((uint16_t)h->affinity_per_cluster);
		s.affinity_per_resource = le16_of((uint16_t)h->affinity_per_resource);
		s.bits_per_resource = le32_of(h->bits_per_resource);
		s.child_meta_off = le32_of(h->child_meta_off);
		s.parent_r_per_c = le32_of(h->parent_r_per_c);
		s.parent_c_per_g = le32_of(h->parent_c_per_g);
		s.parent_cg_bytes = le32_of(h->parent_cg_bytes);
		s.converted_clusters = le32_of(h->converted_clusters);
	}
	memcpy(buf, &s, sizeof(s));
}

/* File offset of a cluster group (vmfs.md 5.1; a child's: 5.6). */
static uint64_t group_off(const struct vmfs_geom *g, const struct vmfs_res_hdr *h, uint64_t group)
{
	uint64_t per_parent;

	if (h->parent_cg_bytes == 0)
		return h->cg_off + group * h->cg_bytes;
	per_parent = (uint64_t)h->parent_c_per_g * h->parent_r_per_c / h->c_per_g;
	return h->cg_off + group / per_parent * h->parent_cg_bytes +
	       (uint64_t)h->parent_c_per_g * g->cluster_hdr_bytes +
	       group % per_parent * h->cg_bytes;
}

uint64_t vmfs_res_cluster_off(const struct vmfs_geom *g, const struct vmfs_res_hdr *h,
			      uint64_t cluster)
{
	return group_off(g, h, cluster / h->c_per_g) +
	       cluster % h->c_per_g * g->cluster_hdr_bytes;
}

uint64_t vmfs_res_resource_off(const struct vmfs_geom *g, const struct vmfs_res_hdr *h,
			       uint64_t cluster, uint32_t resource)
{
	uint64_t in_group = cluster % h->c_per_g * h->r_per_c + resource;

	return group_off(g, h, cluster / h->c_per_g) +
	       (uint64_t)h->c_per_g * g->cluster_hdr_bytes + in_group * h->resource_bytes;
}

uint64_t vmfs_res_file_length(const struct vmfs_geom *g, const struct vmfs_res_hdr *h)
{
	uint64_t hdr = g->cluster_hdr_bytes;
	uint64_t parents;

	if (h->parent_cg_bytes == 0)
		return h->cg_off + h->num_groups * h->c_per_g * hdr +
		       h->num_resources * h->resource_bytes;
	parents = div_up(h->num_clusters, (uint64_t)h->parent_c_per_g * h->parent_r_per_c);
	return h->cg_off + parents * h->parent_c_per_g * hdr + h->num_clusters * hdr;
}

uint32_t vmfs_res_cluster_total(const struct vmfs_res_hdr *h, uint64_t cluster)
{
	return (uint32_t)min_u64(h->r_per_c, h->num_resources - cluster * h->r_per_c);
}
