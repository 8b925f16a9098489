/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * Further extents whose LVM structures are damaged.  The volume is first opened without them.  Each is then fitted into
 * the missing ranges, and gets new structures on its overlay.
 */
#include "fsck/rescue/view.h"

#define MAX_PIECES 64
#define SWAP(a, b)                           \
	do {                                 \
		const typeof(a) first = (a); \
		(a) = (b);                   \
		(b) = first;                 \
	} while (0)

/* Where the parts of an extent are, in the order of the device. */
struct pieces {
	struct lvm_pe v[MAX_PIECES];
	uint32_t n;
	uint64_t bytes;
};

/* What is left of an extent's LVM structures. */
struct remains {
	uint64_t start;
	uint64_t capacity;    /* bytes in whole units */
	struct lvm_vol entry; /* state 0: it is lost */
	struct pieces table;  /* up to the first damaged PE entry */
};

static void add_piece(struct pieces *p, uint64_t poff, uint64_t loff, uint64_t length)
{
	struct lvm_pe *last = p->n ? &p->v[p->n - 1] : NULL;

	if (last && last->poff + last->length == poff && last->loff + last->length == loff)
		last->length += length;
	else if (p->n < MAX_PIECES)
		p->v[p->n++] =
			(struct lvm_pe){ .used = true, .poff = poff, .loff = loff, .length = length, .version = 1 };
	else
		return;
	p->bytes += length;
}

static uint64_t device_end(const struct pieces *p)
{
	return p->n ? p->v[p->n - 1].poff + p->v[p->n - 1].length : LVM_DATA_OFF;
}

static uint64_t volume_end(const struct pieces *p)
{
	return p->n ? p->v[p->n - 1].loff + p->v[p->n - 1].length : 0;
}

static bool follows(const struct pieces *p, const uint8_t *raw, struct lvm_pe *pe)
{
	if (lvm_pe_decode(raw, LVM_PE_STRIDE, pe, NULL) || !pe->used || (pe->loff | pe->length) % LVM_PE_BYTES)
		return false;
	return pe->loff >= volume_end(p) &&
	       (pe->poff == device_end(p) || (p->n && pe->poff == device_end(p) + LVM6_ENTRY_GAP));
}

static void read_table(struct repair *rp, int device, const struct lvm_layout *l, struct remains *r)
{
	uint8_t raw[64 * LVM_PE_STRIDE];
	struct lvm_pe pe;

	for (size_t i = 0; i < (size_t)LVM_PES_PER_MAP * LVM_MAPS_PER_REGION; i++) {
		const uint64_t table = r->start + l->pe_table_off + i / LVM_PES_PER_MAP * l->map_stride;
		const size_t at = i % LVM_PES_PER_MAP * LVM_PE_STRIDE;

		if (at % sizeof(raw) == 0)
			repair_dev_read(rp, rp->overlay[device], table + at, raw, sizeof(raw));
		if (!follows(&r->table, raw + at % sizeof(raw), &pe))
			return;
		add_piece(&r->table, pe.poff, pe.loff, pe.length);
	}
}

static bool is_identified(const struct remains *r)
{
	return r->entry.state || r->table.n;
}

static bool read_remains(struct repair *rp, int device, uint64_t start, uint64_t len, struct remains *r)
{
	const uint64_t size = bio_info(rp->overlay[device])->size_bytes;

	*r = (struct remains){ .start = start };
	len = min_u64(len, size - min_u64(size, start));
	if (len <= LVM_DATA_OFF)
		return false;
	r->capacity = round_down(len - LVM_DATA_OFF, LVM_PE_BYTES);
	for (unsigned version = 5; version <= 6 && !is_identified(r); version++) {
		struct lvm_layout layout;

		lvm_layout_init(&layout, version, 4096);
		if (!repair_read_volume_entry(rp, device, start, version, &r->entry))
			r->entry = (struct lvm_vol){ 0 };
		read_table(rp, device, &layout, r);
	}
	return is_identified(r);
}

/* @usual: the start of an extent of which nothing is left, on a device without a VMFS partition. */
static void find_remains(struct repair *rp, int device, uint64_t usual, struct remains *r)
{
	static const uint64_t first_sectors[] = { 2048, 128, 63, 0 };
	const struct vmfs_place *place = &rp->devs->place[device];
	struct vmfs_survey survey;
	bool has_partition = false;

	if (place->at_offset) {
		read_remains(rp, device, place->offset, UINT64_MAX, r);
		return;
	}
	vmfs_survey_begin(&survey, rp->overlay[device], true);
	for (const struct bio_partition *p = survey.parts; p < survey.parts + survey.nparts; p++) {
		if (place->partition ? p->number != place->partition : !vmfs_partition_is_vmfs(p, false))
			continue;
		has_partition = true;
		if (read_remains(rp, device, p->off, p->len, r))
			return;
	}
	if (has_partition)
		return;
	for (size_t i = 0; i < ARRAY_LEN(first_sectors); i++)
		if (read_remains(rp, device, first_sectors[i] * 512, UINT64_MAX, r))
			return;
	read_remains(rp, device, usual, UINT64_MAX, r);
}

static void swap_devices(struct view *v, int a, int b)
{
	SWAP(v->rp.overlay[a], v->rp.overlay[b]);
	SWAP(v->failing.dev[a], v->failing.dev[b]);
	SWAP(v->failing.place[a], v->failing.place[b]);
	SWAP(v->failing.table_lost[a], v->failing.table_lost[b]);
	SWAP(v->failing.mapfile[a], v->failing.mapfile[b]);
}

/* On its own, an intact further extent lacks only the other extents. */
static bool is_intact(const struct repair *rp, int device)
{
	struct vmfs_volume *none;
	struct vmfs_member m;

	if (vmfs_member_find(rp->overlay[device], &rp->devs->place[device], &m, 1, NULL) <= 0 ||
	    vmfs_member_read(&m, NULL))
		return false;
	return !m.vol.first_pe || vmfs_volume_open_members(&m, 1, 0, &none, NULL) == -ENOENT;
}

void view_set_aside_extents(struct view *v)
{
	for (int i = v->failing.count - 1; i > 0 && !v->rp.rc; i--) {
		struct remains r;

		if (is_intact(&v->rp, i))
			continue;
		find_remains(&v->rp, i, 0, &r);
		if (is_identified(&r))
			v->failing.place[i] = (struct vmfs_place){ .at_offset = true, .offset = r.start };
		v->failing.count--;
		swap_devices(v, i, v->failing.count);
	}
}

/* ---- fitting them in ---- */

struct fitting {
	struct view *v;
	struct vmfs_member head;
	struct remains remains[LVM_MAX_DEVS]; /* by device */
	struct ranges gaps;		      /* volume offsets */
};

static void find_gaps(struct fitting *f)
{
	struct repair *rp = &f->v->rp;
	const uint64_t bytes = vmfs_volume_bytes(rp->vol);

	if (rp->unproven)
		REPAIR_TRY(rp, ranges_add(&f->gaps, rp->unproven, bytes, &rp->err));
	for (uint64_t voff = 0; voff < bytes; voff += LVM_PE_BYTES)
		if (vmfs_volume_is_absent(rp->vol, voff))
			REPAIR_TRY(rp, ranges_add(&f->gaps, voff, voff + LVM_PE_BYTES, &rp->err));
}

static void write_structures(struct fitting *f, int device, uint64_t start, const struct pieces *p)
{
	struct repair *rp = &f->v->rp;
	MEM_AUTO uint8_t *buf = repair_alloc(rp, MIB);
	struct lvm_dev header = f->head.lvm;
	struct lvm_vol entry = f->head.vol;
	struct lvm_layout l;

	if (!buf)
		return;
	lvm_layout_init(&l, header.major, header.md_alignment);
	header.total_bytes = device_end(p);
	header.data_off = LVM_DATA_OFF;
	header.num_pes = p->n;
	header.last_pe_index = p->n - 1;
	header.num_pe_maps = 0;
	header.ext_off = 0;
	lvm_dev_encode(&header, buf);
	entry.volume_id = 0;
	entry.num_devs = LVM_MAX_DEVS; /* until count_extents() */
	entry.num_pes = (uint32_t)(p->bytes / LVM_PE_BYTES);
	entry.first_pe = p->v[0].loff / LVM_PE_BYTES;
	entry.last_pe = volume_end(p) / LVM_PE_BYTES - 1;
	lvm_vol_encode(&entry, buf + l.vol_table_off - LVM_DEV_OFF);
	for (size_t i = 0; i < p->n; i++) {
		buf[l.pe_bitmap_off - LVM_DEV_OFF + i / 8] |= (uint8_t)(1u << i % 8);
		lvm_pe_encode(&p->v[i], buf + l.pe_table_off - LVM_DEV_OFF + i * LVM_PE_STRIDE);
	}
	repair_dev_write(rp, rp->overlay[device], start + LVM_DEV_OFF, buf, MIB);
}

/* Continues @p with the gaps in a range, as a device is filled: in order, and with a reserve after each 16 TiB. */
static void lay_out(const struct fitting *f, struct pieces *p, uint64_t from, uint64_t to)
{
	for (uint64_t voff = from; voff < min_u64(to, f->head.vol.logical_size); voff += LVM_PE_BYTES) {
		const uint64_t reserve = p->bytes && p->bytes % (16 * TIB) == 0 ? LVM6_ENTRY_GAP : 0;

		if (ranges_find(&f->gaps, voff, voff + 1, NULL))
			add_piece(p, device_end(p) + reserve, voff, LVM_PE_BYTES);
	}
}

/* From volume offset @proven on, the position of the data is assumed. */
static void use_device(struct fitting *f, int device, const struct pieces *p, uint64_t proven)
{
	struct view *v = f->v;
	struct repair *rp = &v->rp;
	const uint64_t start = f->remains[device].start;

	write_structures(f, device, start, p);
	for (const struct lvm_pe *pe = p->v; pe < p->v + p->n; pe++) {
		const uint64_t end = pe->loff + pe->length;

		REPAIR_TRY(rp, ranges_remove(&f->gaps, pe->loff, end, &rp->err));
		if (proven < end)
			REPAIR_TRY(rp, ranges_add(&v->assumed, max_u64(pe->loff, proven), end, &rp->err));
	}
	repair_action(rp, "rebuild the LVM header of %s, which %s %llu MiB of the volume from MiB %llu on",
		      bio_info(rp->overlay[device])->name, proven < volume_end(p) ? "is assumed to hold" : "holds",
		      ULL(p->bytes / MIB), ULL(p->v[0].loff / MIB));
	v->failing.place[device] = (struct vmfs_place){ .at_offset = true, .offset = start };
	v->failing.table_lost[device] = !v->failing.chosen;
	swap_devices(v, device, v->failing.count);
	SWAP(f->remains[device], f->remains[v->failing.count]);
	v->failing.count++;
}

static bool is_missing(const struct fitting *f, const struct pieces *p)
{
	for (const struct lvm_pe *pe = p->v; pe < p->v + p->n; pe++) {
		struct ranges_item gap;

		if (!ranges_find(&f->gaps, pe->loff, pe->loff + pe->length, &gap) || gap.end - gap.off != pe->length)
			return false;
	}
	return p->n != 0;
}

/* A further extent has no locks.  On a misassembled RAID set, its lost PE table turns up at another offset. */
static bool is_table_displaced(struct repair *rp, int device, const struct remains *r)
{
	MEM_AUTO uint8_t *buf = repair_alloc(rp, MIB);
	struct lvm_pe pe;

	for (uint64_t off = r->start - min_u64(r->start, MIB); buf && off < r->start + LVM_DATA_OFF; off += MIB) {
		repair_dev_read(rp, rp->overlay[device], off, buf, MIB);
		for (size_t at = 0; at < MIB; at += 512)
			if (follows(&r->table, buf + at, &pe) && pe.loff == r->entry.first_pe * LVM_PE_BYTES)
				return true;
	}
	return false;
}

static void fit_by_entry(struct fitting *f, int device)
{
	const struct remains *r = &f->remains[device];
	const uint64_t from = r->entry.first_pe * LVM_PE_BYTES, to = (r->entry.last_pe + 1) * LVM_PE_BYTES;
	struct pieces p = r->table;
	uint64_t proven = volume_end(&p);

	if (!r->entry.state || !vuuid_equal(&r->entry.uuid, &f->head.vol.uuid) ||
	    r->entry.snap_id != f->head.vol.snap_id || r->entry.generation < f->head.vol.generation)
		return;
	lay_out(f, &p, max_u64(from, proven), to);
	if (!is_missing(f, &p) || p.v[0].loff != from)
		return;
	/* The range of an expanded extent encloses others, which may be missing too. */
	if (p.bytes == r->entry.num_pes * LVM_PE_BYTES && p.bytes <= r->capacity)
		proven = max_u64(proven, from + p.v[0].length);
	if (!r->table.n && is_table_displaced(&f->v->rp, device, r))
		proven = 0;
	use_device(f, device, &p, proven);
}

static void fit_by_table(struct fitting *f, int device)
{
	const struct pieces table = f->remains[device].table;

	if (!f->remains[device].entry.state && is_missing(f, &table))
		use_device(f, device, &table, UINT64_MAX);
}

/* The last missing extent has all the gaps, and need not fill its device.  Others must match a gap exactly. */
static void fit_by_size(struct fitting *f, int device)
{
	const bool is_last = f->head.vol.num_devs <= (uint32_t)f->v->failing.count + 1;
	const uint64_t capacity = f->remains[device].capacity;
	struct pieces p = { 0 };

	if (is_identified(&f->remains[device]))
		return;
	for (const struct ranges_item *gap = f->gaps.v; gap < f->gaps.v + f->gaps.n; gap++)
		if (is_last || gap->end - gap->off == capacity)
			lay_out(f, &p, gap->off, gap->end);
	for (int i = f->v->failing.count; i < f->v->ndevices; i++) {
		const struct remains *rival = &f->remains[i];

		if (i != device && !is_identified(rival) &&
		    (is_last ? rival->capacity >= p.bytes : rival->capacity == p.bytes))
			return;
	}
	if (p.n && p.bytes <= capacity)
		use_device(f, device, &p, 0);
}

/* All entries must agree, and count one more extent if a gap remains. */
static void count_extents(struct fitting *f)
{
	struct view *v = f->v;

	for (int i = 0; i < v->failing.count; i++) {
		const uint64_t start = i ? v->failing.place[i].offset : f->head.off;
		struct lvm_vol entry;

		if (!repair_read_volume_entry(&v->rp, i, start, f->head.lvm.major, &entry))
			continue;
		entry.num_devs = (uint32_t)v->failing.count + (f->gaps.n ? 1 : 0);
		repair_write_volume_entry(&v->rp, i, start, f->head.lvm.major, &entry);
	}
}

static void reopen(struct fitting *f)
{
	struct repair *rp = &f->v->rp;
	struct pieces head = { 0 };

	/* Without any volume entry, the first extent was taken for the whole volume. */
	if (rp->unproven) {
		add_piece(&head, LVM_DATA_OFF, 0, min_u64(rp->unproven, 16 * TIB));
		if (head.bytes < rp->unproven)
			REPAIR_TRY(rp, ranges_add(&f->gaps, head.bytes, rp->unproven, &rp->err));
		write_structures(f, 0, f->head.off, &head);
		rp->unproven = 0;
	}
	count_extents(f);
	repair_open_volume(rp);
}

void view_restore_extents(struct view *v)
{
	static void (*const methods[])(struct fitting *, int) = { fit_by_entry, fit_by_table, fit_by_size };
	struct repair *rp = &v->rp;
	const int intact = v->failing.count;
	MEM_AUTO struct fitting *f = rp->rc || intact == v->ndevices ? NULL : repair_alloc(rp, sizeof(*f));

	if (!f)
		return;
	f->v = v;
	f->head = *vmfs_volume_member(rp->vol, 0);
	find_gaps(f);
	for (int i = intact; i < v->ndevices; i++)
		find_remains(rp, i, min_u64(f->head.off, VMFS_FORMAT_PART_OFF), &f->remains[i]);
	for (size_t k = 0; k < ARRAY_LEN(methods); k++)
		for (int i = v->failing.count; f->gaps.n && i < v->ndevices; i++)
			methods[k](f, i);
	for (int i = v->failing.count; i < v->ndevices; i++)
		repair_action(rp,
			      "do not use %s: it has no valid LVM header, and cannot be matched to a missing extent",
			      bio_info(rp->overlay[i])->name);
	if (v->failing.count > intact)
		reopen(f);
	ranges_free(&f->gaps);
}
