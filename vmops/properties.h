/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The arguments that change OVF properties.  Included by vmops.h. */
#ifndef LUNETTE_VMOPS_PROPERTIES_H
#define LUNETTE_VMOPS_PROPERTIES_H

#include "common/dict.h"
#include "vmops/op.h"

#define VM_PROPERTY_ARGS                                                                                     \
	{ "property", VM_ARG_SETTINGS, VM_ARG_SECRET, "KEY=VALUE", "set an OVF property; can be repeated" }, \
		{ "property_file", VM_ARG_CONTENT, VM_ARG_SECRET, "FILE",                                    \
		  "the same for each line of FILE; use it for passwords" },                                  \
		{ "add_property", VM_ARG_SETTINGS, 0, "KEY=TYPE",                                            \
		  "define one: string, password, int, real, boolean or ip" },                                \
		{ "remove_property", VM_ARG_NAMES, 0, "KEY,...", "remove OVF properties" }

bool vm_properties_given(const json_t *args);
/* Adds to @settings what the call's arguments change in @config. */
int vm_properties_change(struct vm_call *c, const struct dict *config, json_t *settings);

#endif
