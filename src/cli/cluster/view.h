/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for the commands that print a cluster snapshot (admin/snapshot.h).
 */
#pragma once

#include "admin/describe.h"
#include "cli/common/session.h"

/* Exit status when the cluster is not healthy. */
enum { STATUS_PROBLEMS = 4 };

/** Print the reassignments in progress among the @count partitions starting at @first. */
void view_print_reassignments(FILE *out, const struct view *view, uint32_t first, uint32_t count);

/** Call this in a polling loop. From time to time, it prints to stderr that the command is waiting
 * for @what, and the reassignments in progress. *@due_ns must start as 0. */
void view_report_wait(struct client *client, const char *what, uint64_t *due_ns);

/** Print how many damaged or unexpected files have been set aside (quarantined), for each node and
 * for each of the @count partitions starting at @first. */
void view_print_quarantine(const struct view *view, uint32_t first, uint32_t count);
