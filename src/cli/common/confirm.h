/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The steps of every command that destroys something:
 *
 *     show what would be lost and CONFIRM_CHECK -> confirm_change -> change -> print the undo
 *
 * The command asks only if stdin and stderr are terminals, so it never blocks a job that has none.
 * --yes skips the question, and --dry-run stops before the change.
 *
 * Threads: the main thread only.
 */
#pragma once

#include "cli/common/session.h"

/* Option table rows. */
/* clang-format off */
#define CONFIRM_ROWS                                                                               \
    {"dry-run", nullptr, nullptr, "only check the change, and show what it would do",              \
     ARGS_FLAG, COMMON(is_dry_run)},                                                               \
    {"yes", nullptr, nullptr, "do not ask for confirmation on a terminal", ARGS_FLAG,              \
     COMMON(is_confirmed), .short_name = 'y'}

/* clang-format on */

#define NO_UNDO "It cannot be undone."

/** Return the stream on which to show what the command would change. Returns NULL if the command
 * neither asks nor is a dry run; it then need not look up the details. */
FILE *confirm_preview(const struct cli_session *session);

/* Have the cluster check the change that @call makes, if there will be a preview. The call runs
 * with client_set_dry_run, so each of its requests that change something must have that field. */
#define CONFIRM_CHECK(session, call) \
    (confirm_check_begin(session) ? confirm_check_end(session, (call)) : PYR_OK)

/** Return whether the command should check its change. If so, it must call confirm_check_end. */
bool confirm_check_begin(struct cli_session *session);

/** Return @err, the result of the check. PYR_ERR_VERSION means that the cluster cannot check the
 * change, and becomes PYR_OK. */
enum pyr_err confirm_check_end(struct cli_session *session, enum pyr_err err);

/** Complete the preview with the sentences in @format, unless it is NULL, and return PYR_OK if the
 * command may make its change. The caller must return any other result. After a dry run, the driver
 * turns it into success. */
enum pyr_err confirm_change(struct cli_session *session,
                            struct pyr_error *reterr,
                            const char *format,
                            ...) __attribute__((format(printf, 3, 4)));

/** Print "To undo @what:". Return how each of the commands that follow must start: with an indent,
 * "pyralog", and the options that selected the cluster. The string belongs to @session. Call this
 * at most once, and not with --json. */
const char *undo_begin(struct cli_session *session, const char *what);
