/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface between an engine and the program that runs it. An engine is a long-running admin
 * operation, such as a backup or a migration, in a subdirectory of src/admin.
 *
 * An engine takes a struct of options and a reporter. It parses no arguments, uses no terminal and
 * handles no signals. The header of each engine says which structs it passes to the reporter as
 * progress and as results.
 *
 * Threads: an engine may call its reporter from any of its threads, but never from two at once.
 */
#pragma once

#include "client/client.h"

/* The kinds of problems that an admin operation reports without stopping. */
enum notice_kind {
    NOTICE_WARNING,
    /* A part of the operation has failed, although the operation may still return PYR_OK. */
    NOTICE_FAILURE,
    NOTICE_RETRY, /* The operation is about to repeat the step that has failed. */
};

/* The callbacks through which a long-running admin operation reports progress, results and
 * warnings. Each may be NULL. A callback's argument is valid only during the call. */
struct reporter {
    void *ctx;
    void (*on_notice)(void *ctx, enum notice_kind kind, const struct pyr_error *notice);
    /* Receives progress reports. It is called often, so it must limit how often it prints. */
    void (*on_progress)(void *ctx, const void *progress);
    void (*on_result)(void *ctx, const void *result);
    /* Returns whether the operation should stop, for example after Ctrl-C. Not every operation
     * calls it. It must not block. */
    bool (*is_interrupted)(void *ctx);
};

/* The names or patterns that an option selects. */
struct name_list {
    const char *const *names;
    size_t count;
};

/** Return whether @name matches one of the shell @patterns. */
bool name_list_matches(const struct name_list *patterns, const char *name);

/** Pass the warning or failure @notice to @reporter. Its code must not be PYR_OK. */
void reporter_notify(const struct reporter *reporter,
                     enum notice_kind kind,
                     const struct pyr_error *notice);

/** Report how far the engine has come. */
void reporter_progress(const struct reporter *reporter, const void *progress);

/** Report a finished part of the work. */
void reporter_result(const struct reporter *reporter, const void *result);

/** Return whether the program has asked the engine to stop, for example after Ctrl-C. */
bool reporter_is_interrupted(const struct reporter *reporter);

/** Block the calling thread for @pause_ms, which must not be 0. */
void engine_sleep(struct client *client, uint32_t pause_ms);

/** Pause for @pause_ms between two polls of the cluster. Returns PYR_ERR_TIMEOUT if that reaches
 * the limit of @client. */
enum pyr_err engine_pause(struct client *client, uint32_t pause_ms, struct pyr_error *reterr);
