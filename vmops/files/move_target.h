/* SPDX-License-Identifier: LGPL-2.1-or-later */
/* The directories that a move fills.  Until the move is complete, a marker in the VM's new one names the source. */
#ifndef LUNETTE_VMOPS_MOVE_TARGET_H
#define LUNETTE_VMOPS_MOVE_TARGET_H

#include "vmops/vmops.h"

struct vm_move_target {
	struct vm_call *c;
	char dir[PATH_MAX], vmx[PATH_MAX];
	char source[PATH_MAX]; /* the marker's text: the full name of the present .vmx, and a hash of a selection */
	struct vm_files files; /* before the move */
	json_t *staying;       /* its keys are the files of disks that are not selected; NULL: the whole VM moves */
	uint64_t round;	       /* with @staying: sets its annexes apart from those of earlier moves */
	bool keeps_config;     /* the .vmx stays, so @vmx only stands for the directory */
};

/* Chooses the directory and the files by the arguments of "move".  Changes nothing, except that it removes the delta
 * disks that an interrupted move to that directory has abandoned. */
int vm_move_target_choose(struct vm_call *c, const struct hv_machine *m, struct vm_move_target *t);
/* Is nothing left to move, and no move to end? */
bool vm_move_target_is_reached(const struct vm_move_target *t);
/* Returns the intent from which vm_move_target_find() restores @t. */
json_t *vm_move_target_intent(const struct vm_move_target *t);
/* The path of the @vmx of that intent.  NULL: its datastore is not available. */
char *vm_move_intent_vmx(const struct vm_call *c, const json_t *intent, char vmx[PATH_MAX]);
/* Sets @t to the destination @vmx of an interrupted move.  -ENOENT: that move has nothing there. */
int vm_move_target_find(struct vm_call *c, const char *vmx, const json_t *intent, struct vm_move_target *t);
void vm_move_target_free(struct vm_move_target *t);
/* Creates the directories, unless an interrupted move has. */
int vm_move_target_create(struct vm_move_target *t);
/* Removes the directory, and returns true, if no disk can have moved. */
bool vm_move_target_withdraw(const struct vm_move_target *t);
/* Ends a move that leaves the .vmx where it is. */
void vm_move_target_close(const struct vm_move_target *t);
/* Removes the directories on datastores that the disks have left empty, other than the VM's own. */
void vm_move_target_remove_sources(const struct vm_move_target *t);
/* Is @file in one of the directories, or to stay where it is? */
bool vm_move_target_has(const struct vm_move_target *t, const char *file);
/* Where a @file of a disk is after the move. */
char *vm_move_target_of(const struct vm_move_target *t, const char *file, char path[PATH_MAX]);

#endif
