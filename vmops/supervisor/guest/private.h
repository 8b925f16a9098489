/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The back ends of the guest interface. */
#ifndef LUNETTE_VMOPS_SUPERVISOR_GUEST_PRIVATE_H
#define LUNETTE_VMOPS_SUPERVISOR_GUEST_PRIVATE_H

#include "vmops/supervisor/supervisor.h"
#include "vmtools/vmtools.h"

struct sv_guest_backend {
	const char *name;
	/* Has it started, and not stopped properly? */
	bool (*is_running)(void);
	/* For how long it has failed to answer, not counting pauses; 0: it answers. */
	uint64_t (*silence_ns)(const struct supervisor *s);
	/* Returns the guest_info of the status, not yet checked; NULL if there is no answer. */
	json_t *(*describe)(void);
	int (*shut_down)(bool reboot, struct err *err);
	/* -ETIMEDOUT: try again. */
	int (*set_clock)(struct err *err);
	/* Each freeze needs a thaw, unless it fails with ERR_CHILD. */
	int (*freeze)(struct supervisor *s, const struct progress *progress, struct err *err);
	/* *@held tells whether the guest was still frozen. */
	int (*thaw)(struct supervisor *s, bool *held, struct err *err);
};
extern const struct sv_guest_backend sv_agent_backend, sv_tools_backend;

/* guest.c.  NULL: neither runs. */
const struct sv_guest_backend *sv_guest_backend(void);

/* freeze.c */
/* The back end through which the guest may be frozen, or NULL. */
const struct sv_guest_backend *sv_freeze_backend(void);
bool sv_freeze_is_overdue(void);
/* Replaces the state: the guest needs a thaw through @backend, or none if that is NULL. */
void sv_freeze_reset(const struct sv_guest_backend *backend);
/* Thaws a guest that should no longer be frozen. */
void sv_freeze_tend(struct supervisor *s);

/* info.c.  @reported is the result of describe(), or NULL for a guest without a back end. */
void sv_guest_publish(struct supervisor *s, const json_t *reported);

/* agent_client.c */
int sv_agent_open(int *qemu_fd, struct err *err);
void sv_agent_event(const char *name, const json_t *data);
/* QEMU sends no event for an agent that was connected when the state was saved. */
int sv_agent_find(struct supervisor *s, struct err *err);
/* As sv_agent_call().  -EINTR: @progress has ended the wait, but the agent may still run the command. */
int sv_agent_call_cancellable(const char *command, json_t *args, unsigned timeout_s, const struct progress *progress,
			      json_t **result, struct err *err);
bool sv_agent_is_running(void);
uint64_t sv_agent_silence_ns(const struct supervisor *s);

/* tools.c */
int sv_tools_open(struct supervisor *s, const struct dict *config, struct err *err);
int sv_tools_start(struct supervisor *s, struct err *err);
void sv_tools_reset(void);
/* Tells the library of a change to tools.syncTime. */
void sv_tools_tend(const struct supervisor *s);
json_t *sv_tools_save(void);
void sv_tools_restore(struct supervisor *s, const json_t *saved);

/* tools_parser.c.  Returns the result of vmtools_parse(), or NULL.  Only one thread may call it. */
json_t *sv_tools_parse(struct supervisor *s, const struct vmtools_packet *packet, size_t len);

/* tools_service.c: the connection to vmtoolsd.  Each connection has a new number; 0: there is none. */
void sv_service_attach(int link);
unsigned sv_service_connection(void);
/* Forgets the connection.  A service that is @expected counts as running, and is silent until it connects. */
void sv_service_reset(bool expected);
bool sv_service_is_running(void);
uint64_t sv_service_silence_ns(const struct supervisor *s);
/* Takes a heartbeat, a closed channel or a parsed @result. */
void sv_service_take(const struct supervisor *s, const struct vmtools_frame *frame, json_t *result);
/* Steals @command, a string of any bytes.  ERR_CHILD: it was refused.  @result may be NULL. */
int sv_service_call(json_t *command, json_t **result, struct err *err);

/* tools_freeze.c */
int sv_tools_freeze(struct supervisor *s, const struct progress *progress, struct err *err);
int sv_tools_thaw(struct supervisor *s, bool *held, struct err *err);
/* Returns false if the event must be refused. */
bool sv_tools_freeze_event(enum vmtools_request event, const char *text);
void sv_tools_freeze_reset(void);

/* guestinfo.c */
void sv_guestinfo_load(const struct dict *config, const struct hv_machine *m);
/* Returns a string, or NULL. */
json_t *sv_guestinfo_get(const char *key);
/* Returns NULL, or the reason for a refusal. */
const char *sv_guestinfo_set(const char *key, const char *value);
/* Changes with sv_guestinfo_written(). */
unsigned sv_guestinfo_generation(void);
/* Removes from the .vmx the secrets that the guest has erased. */
void sv_guestinfo_tend(struct supervisor *s);

/* tools_customize.c */
void sv_customize_load(const struct dict *config);
bool sv_customize_is_pending(void);
/* Leaves the customization to the next power-on. */
void sv_customize_postpone(void);
/* Applies a pending customization, and waits for its end. */
void sv_customize_run(struct supervisor *s);
void sv_customize_ended(unsigned code);
/* Drops a customization that no Tools have asked for. */
void sv_customize_tend(struct supervisor *s);

#endif
