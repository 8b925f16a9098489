/* SPDX-License-Identifier: LGPL-2.1-or-later */
/*
 * The supervisor's interface to the guest's operating system.  It has two back ends: qemu-guest-agent and VMware
 * Tools.  If both run, the agent is used.  A supervisor has one VM, so the state of each file here is static.
 */
#ifndef LUNETTE_VMOPS_SUPERVISOR_GUEST_H
#define LUNETTE_VMOPS_SUPERVISOR_GUEST_H

#include "vmops/private.h"

struct supervisor;

/* Before QEMU starts: takes the settings, and puts QEMU's ends of the channels in s->managed. */
int sv_guest_open(struct supervisor *s, const struct dict *config, struct err *err);
/* After QEMU has started. */
int sv_guest_start(struct supervisor *s, struct err *err);
/* @settings have been saved in the .vmx. */
void sv_guestinfo_reconfigure(json_t *settings, const struct hv_machine *m);
/* The variables that the guest has written. */
json_t *sv_guestinfo_written(void);
/* What has to travel with the guest's memory; NULL: nothing. */
json_t *sv_guest_save(void);
/* After QEMU has loaded that memory.  @saved may be NULL. */
int sv_guest_restore(struct supervisor *s, const json_t *saved, struct err *err);
/* Takes an event of QEMU. */
void sv_guest_event(const char *name, const json_t *data);

/* These three never wait for the guest, and may be called with the supervisor's mutex held. */
bool sv_guest_is_running(void);
void sv_guest_status(json_t *out);
void sv_guest_put_silence(const struct supervisor *s, json_t *out);
/* Takes a sample of the guest's I/O.  The caller serializes these. */
void sv_guest_note_io(const struct supervisor *s, uint64_t disk_requests, const json_t *taps);

/* Publishes the guest's addresses, name and filesystems. */
void sv_guest_refresh(struct supervisor *s);
/* Returns the name of the back end that has taken the request, or NULL. */
const char *sv_guest_shut_down(bool reboot);
/* Sets the guest's clock if it is behind. */
void sv_guest_set_clock(struct supervisor *s);
/* Returns a ticket for sv_guest_thaw(), or 0 with the reason in @err. */
unsigned sv_guest_freeze(struct supervisor *s, const struct progress *progress, struct err *err);
/* Returns whether the guest has been frozen all the time.  If the thaw fails, sv_guest_tend() repeats it. */
bool sv_guest_thaw(struct supervisor *s, unsigned ticket);
/* The periodic work for a running guest. */
void sv_guest_tend(struct supervisor *s);

/* A command that only the agent has.  Steals @args.  With @timeout_s 0, no reply is expected. */
int sv_agent_call(const char *command, json_t *args, unsigned timeout_s, json_t **result, struct err *err);

#endif
