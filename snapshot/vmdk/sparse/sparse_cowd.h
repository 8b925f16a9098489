/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The compare() and sweep() functions of COWD. */
#ifndef LUNETTE_SNAPSHOT_SPARSE_COWD_H
#define LUNETTE_SNAPSHOT_SPARSE_COWD_H

#include "snapshot/vmdk/sparse/sparse.h"

int cowd_compare(struct sparse_scan *k, struct err *err);
int cowd_sweep(struct sparse *s, struct err *err);

#endif
