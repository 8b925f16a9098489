/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The steps of "cluster.reconfigure".  Each takes the arguments of the operation that it belongs to from its call. */
#ifndef LUNETTE_CLUSTER_CHANGES_H
#define LUNETTE_CLUSTER_CHANGES_H

#include "cluster/private.h"

/* options.c: "cluster.set" */
int cluster_change_settings(struct vm_call *c, json_t *config);

/* protection.c: "ha.enable".  The first puts the policy into the result's "ha", and protects the VM in @m. */
int ha_check_protection(struct vm_call *c, struct model *m);
/* After all checks, and before the policy is stored. */
int ha_prepare_protection(struct vm_call *c, const struct model *m);

/* rules.c: "drs.rule.add" */
int rules_add(struct vm_call *c, json_t *config);

/* rule_keys.c */
uint64_t rules_key_of(const char *name, const json_t *rule);
/* Returns the name of the rule, or NULL. */
const char *rules_find_key(const json_t *config, uint64_t key);
/* @rule is not in @config yet.  It gets @key, or if that is taken, the next free one. */
void rules_assign_key(const json_t *config, const char *name, json_t *rule, uint64_t key);

/* rule_groups.c */
/* Adds the groups of a rule about hosts to its @row of "drs.rule.list". */
void rules_describe_groups(const char *name, const json_t *rule, json_t *row);
void rules_list_groups(const json_t *config, const struct vm_registry *registry, json_t *list);
/* Applies the arguments "rules" and "groups".  A change to what is there already leaves @config as it is. */
int rules_reconfigure(struct vm_call *c, json_t *config);

#endif
