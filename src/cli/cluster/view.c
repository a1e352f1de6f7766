/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cluster/view.h"

int view_run(const struct args_command *command,
             int argc,
             char **argv,
             void (*put_text)(const struct view *view),
             void (*put_json)(const struct view *view))
{
    struct view_options options = {.reach = {.is_json = false}};
    struct args_found found;
    struct cli_session reach;
    struct view *view = NULL;
    struct pyr_error error;
    int status = args_parse_or_help(command, argc, argv, &options, &found);
    if (status < 0) {
        status = connect_open(command, &options.reach, &reach);
    }
    if (status >= 0) {
        return status;
    }
    const char *name = found.operand_count > 0 ? found.operands[0] : NULL;
    enum pyr_err err = view_open(reach.client, name, &view, &error);
    if (err == PYR_OK) {
        view->hides_internal = !name && !options.reach.lists_internal;
    }
    if (err == PYR_OK && options.reach.is_json) {
        put_json(view);
    } else if (err == PYR_OK) {
        put_text(view);
    }
    view_close(reach.client, view);
    connect_close(&reach);
    return err == PYR_OK ? 0 : args_fail(command, &error);
}
