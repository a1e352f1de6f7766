/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The driver that runs every pyralog command. It parses the arguments, calls the command's `run`
 * function, closes the connection, prints the error and chooses the exit status.
 *
 * A command checks its arguments, calls cli_connect if it needs a cluster, and does its work.
 *
 * Threads: the main thread only.
 */
#pragma once

#include "admin/health/diagnosis.h"
#include "base/json.h"
#include "cli/common/connect.h"
#include "cli/common/interrupt.h"
#include "client/consumer/fetcher.h"

/* One run of a command. */
struct cli_session {
    const struct args_command *command;
    char **argv; /* The arguments after the command's name; NULL-terminated. */
    struct args_found args;
    void *options; /* The command's own options struct. */
    bool is_json;
    struct json json;           /* See cli_json. */
    uint32_t timeout_ms;        /* The timeout of one request. */
    int status;                 /* The exit status if `run` returns PYR_OK. */
    struct interrupt interrupt; /* Set by cli_catch_interrupt. */
    bool is_change_checked;     /* Set by confirm_check_end. */
    bool has_ended_dry_run; /* Set by confirm_change. The error that `run` returns is no failure. */

    /* Makes cli_connect fail at once if the cluster has not formed yet. */
    bool fails_if_not_formed;
    /* Whether to ask the leader or any replica for a partition's end offset. */
    enum client_position end;

    /* Set by cli_connect. `client` and `io` belong to `api`. */
    struct pyr_client *api;
    struct client *client;
    struct io *io;

    /* The driver releases these. */
    struct client_call call; /* For a request whose response the command prints. */
    const struct wire_metadata_response *metadata; /* Set by cli_get_metadata; part of `call`. */
    struct client_topic *topic;                    /* Set by cli_open_topic. */
    char *undo_program;                            /* Set by undo_begin. */
    struct view *view;                             /* Set by cli_open_view. */
    struct diagnosis diagnosis;                    /* For commands that compare two snapshots. */
};

/** Run @command with @argv, the arguments after its name. Returns the exit status. */
int cli_run(const struct args_command *command, int argc, char **argv);

/** With --json, return the open object that the command prints, and otherwise NULL. The driver
 * closes it, and everything in it, if the command succeeds. */
struct json *cli_json(struct cli_session *session);

/** Set the fields of @session that follow from session->args.common. */
void cli_apply_common(struct cli_session *session);

/** Return the monotonic time by which the command must end if it starts now, or 0 if --timeout does
 * not limit the whole command. */
uint64_t cli_limit_from_now(const struct cli_session *session);

/** Connect to the cluster that the command line names, and give the client the command's limit
 * (client_set_limit). The errors are those of connect_open. */
enum pyr_err cli_connect(struct cli_session *session, struct pyr_error *reterr);

/** Connect, and take a snapshot of the topic @name (NULL for all) as session->view. */
enum pyr_err cli_open_view(struct cli_session *session, const char *name, struct pyr_error *reterr);

/** Call interrupt_begin for session->interrupt. The driver calls interrupt_end. */
enum pyr_err cli_catch_interrupt(struct cli_session *session,
                                 const char *message,
                                 struct pyr_error *reterr);

/** Parse the first operand as a node id. Returns PYR_ERR_INVALID. */
enum pyr_err cli_parse_node(const struct cli_session *session,
                            struct node_id *ret_node,
                            struct pyr_error *reterr);

/** Replace session->metadata with the controller's nodes and its topic @name (NULL for all).
 * Returns PYR_ERR_NOT_FOUND if the topic does not exist, or the error of the request. */
enum pyr_err cli_get_metadata(struct cli_session *session,
                              const char *name,
                              struct pyr_error *reterr);

/** Replace session->topic with the topic @name. Errors are those of client_topic_open. */
enum pyr_err cli_open_topic(struct cli_session *session,
                            const char *name,
                            struct pyr_error *reterr);
