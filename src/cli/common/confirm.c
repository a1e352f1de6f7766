/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/common/confirm.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/assert.h"

static bool needs_answer(const struct cli_session *session)
{
    const struct common_options *options = &session->args.common;

    return !options->is_confirmed && !options->is_dry_run && isatty(STDIN_FILENO) == 1 &&
           isatty(STDERR_FILENO) == 1;
}

FILE *confirm_preview(const struct cli_session *session)
{
    if (session->args.common.is_dry_run) {
        return session->is_json ? stderr : stdout;
    }
    return needs_answer(session) ? stderr : nullptr;
}

bool confirm_check_begin(struct cli_session *session)
{
    if (!confirm_preview(session)) {
        return false;
    }
    if (session->client) {
        client_set_dry_run(session->client, true);
    }
    return true;
}

enum pyr_err confirm_check_end(struct cli_session *session, enum pyr_err err)
{
    if (session->client) {
        client_set_dry_run(session->client, false);
    }
    session->is_change_checked = err == PYR_OK;
    return err == PYR_ERR_VERSION ? PYR_OK : err;
}

static bool user_agrees(void)
{
    char answer[16];

    (void)fputs("Continue? [y/N] ", stderr);
    if (!fgets(answer, sizeof answer, stdin)) {
        (void)fputc('\n', stderr);
        return false;
    }
    return strcasecmp(answer, "y\n") == 0 || strcasecmp(answer, "yes\n") == 0;
}

enum pyr_err confirm_change(struct cli_session *session,
                            struct pyr_error *reterr,
                            const char *format,
                            ...)
{
    FILE *out = confirm_preview(session);

    if (!out) {
        return PYR_OK;
    }
    (void)fflush(stdout);
    if (format) {
        char text[2048];
        va_list arguments;
        va_start(arguments, format);
        (void)vsnprintf(text, sizeof text, format, arguments);
        va_end(arguments);
        format_wrapped(out, text, 0, 0);
    }
    if (session->args.common.is_dry_run) {
        (void)fprintf(out, "This was a dry run. Nothing was changed%s.\n",
                      session->is_change_checked ? "" : ", and not everything could be checked");
        session->has_ended_dry_run = true;
        return err_set(reterr, PYR_ERR_CLOSED, "the dry run has ended");
    }
    if (!user_agrees()) {
        return err_set(reterr, PYR_ERR_CLOSED, "canceled; nothing was changed");
    }
    if (session->client) { /* The user's time does not count against --timeout. */
        client_set_limit(session->client, cli_limit_from_now(session));
    }
    return PYR_OK;
}

/* Return the value of @option if it selects the cluster or the login, and is on the command line.
 * Otherwise return NULL. */
static const char *given_connection_value(const struct cli_session *session,
                                          const struct args_option *option)
{
    const char *value = nullptr;

    if (!option->is_common || option->kind != ARGS_TEXT) {
        return nullptr;
    }
    memcpy((void *)&value, (const char *)&session->args.common + option->field, sizeof value);
    const char *inherited = option->variable ? getenv(option->variable) : nullptr;
    bool is_inherited = value && inherited && strcmp(value, inherited) == 0;
    return is_inherited || value == option->default_value ? nullptr : value;
}

const char *undo_begin(struct cli_session *session, const char *what)
{
    size_t bytes = 0;
    ASSERT(!session->undo_program && !session->is_json);

    FILE *program = open_memstream(&session->undo_program, &bytes);
    ASSERT(program);
    (void)fputs("  pyralog", program);
    for (size_t index = 0; index < session->command->option_count; index++) {
        const struct args_option *option = &session->command->options[index];
        const char *value = given_connection_value(session, option);
        if (value) {
            (void)fprintf(program, " --%s=%s", option->name, SHELL_WORD(value));
        }
    }
    (void)fclose(program);
    (void)printf("To undo %s:\n", what);
    return session->undo_program;
}
