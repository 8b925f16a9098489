/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The cluster's rules, HA and DRS. */
#ifndef LUNETTE_API_VIM_CLUSTER_H
#define LUNETTE_API_VIM_CLUSTER_H

#include "api/vim/soap/present.h"

/* cluster_config.c */
vim_getter vim_get_cluster_config, vim_get_compute_config;
/* Do new VMs get HA, or does any VM have it? */
bool vim_ha_is_enabled(struct vim_call *v);
/* The ClusterDasVmSettings of a VM whose member "ha" is @policy, which may be NULL. */
json_t *vim_ha_settings(const json_t *policy);

/* cluster_ha.c.  Adds the changes of HA in @spec to the @args of "cluster.reconfigure". */
int vim_plan_ha(struct vim_call *v, const json_t *spec, json_t *args);

/* cluster_spec.c */
vim_handler vim_do_reconfigure_cluster;

#endif
