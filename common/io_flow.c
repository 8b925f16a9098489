/* SPDX-License-Identifier: LGPL-2.1-or-later */
#include "common/io_flow.h"

#include "common/tls.h"

static THREAD_LOCAL const struct io_flow *current;

void io_flow_set(const struct io_flow *flow)
{
	current = flow;
}

const struct io_flow *io_flow_get(void)
{
	return current;
}
