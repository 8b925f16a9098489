/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* Prints the name of each operation in the operation table. */
#include <stdio.h>

#include "vmops/op.h"

int main(void)
{
	for (size_t i = 0; vm_op_at(i); i++)
		puts(vm_op_at(i)->name);
	return 0;
}
