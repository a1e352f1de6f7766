/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers for the commands that print a cluster snapshot (admin/snapshot.h).
 */
#ifndef CLUSTER_VIEW_H
#define CLUSTER_VIEW_H

#include "admin/describe.h"
#include "cli/common/connect.h"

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

/* Options of the read-only cluster commands. */
struct view_options {
    struct connect_options reach;
};

/** Run @command, whose options are a struct view_options. Fetches the state of the topic named on
 * the command line (or of all topics) and prints it with @put_text, or with @put_json for --json.
 * Returns the exit status. */
int view_run(const struct args_command *command,
             int argc,
             char **argv,
             void (*put_text)(const struct view *view),
             void (*put_json)(const struct view *view));

#endif /* CLUSTER_VIEW_H */
