/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `pyralog admin`: runs an operation of wire/ops.def by name, or lists those operations.
 */
#include <stdlib.h>

#include "cli/commands.h"
#include "wire/ops.h"
#include "wire/schema.h"

static void print_argument(const struct wire_op *op,
                           const struct wire_field *parent,
                           const struct wire_field *field)
{
    if (field->type == WIRE_TYPE_LOG) {
        if (op->target != WIRE_TO_COORDINATOR) {
            (void)printf("  log: The partition, such as orders-0.\n");
        }
    } else if (parent) {
        (void)printf("  %s%s.%s: %s\n", parent->name, parent->type == WIRE_TYPE_ROWS ? "[N]" : "",
                     field->name, field->help);
    } else if (field->type != WIRE_TYPE_PART && strcmp(field->name, "request") != 0) {
        (void)printf("  %s: %s\n", field->name, field->help);
    }
}

static void print_operation(const struct wire_op *op)
{
    const struct wire_kind_row *request = wire_kind_row(op->request);

    if (!op->is_called_by_name) {
        return;
    }
    (void)printf("%s: %s\n", op->name, request->help);
    for (uint32_t index = 0; index < request->body->field_count; index++) {
        const struct wire_field *field = &request->body->fields[index];
        print_argument(op, nullptr, field);
        for (uint32_t inner = 0; field->body && inner < field->body->field_count; inner++) {
            print_argument(op, field, &field->body->fields[inner]);
        }
    }
}

static enum pyr_err admin_run(struct cli_session *session, struct pyr_error *reterr)
{
    const struct args_found *args = &session->args;
    char *result = nullptr;

    if (args->operand_count == 0) {
        for (size_t index = 0; index < OP_KIND_COUNT; index++) {
            print_operation(&wire_ops[index]);
        }
        return PYR_OK;
    }
    TRY(cli_connect(session, reterr));
    TRY(pyr_admin_call(session->api, args->operands[0], args->operands + 1, args->operand_count - 1,
                       &result, reterr));
    (void)fputs(result, stdout);
    free(result);
    return PYR_OK;
}

static const struct args_option admin_table[] = {
    CONNECT_ROWS("has no effect: an operation's result is always JSON"),
};

const struct args_command admin_command = {
    .words = "pyralog admin",
    .summary = "run one administrative operation by name",
    .usage = LINES("pyralog admin [OPERATION [NAME=VALUE]...]"),
    .about = LINES(
        "Sends one request to the cluster and prints the response as JSON. It does not ask",
        "for confirmation, or wait for the work that the request starts. An omitted argument",
        "is zero or empty. Without an operation, it lists all operations and their arguments."),
    COMMON_OPTIONS(admin_table),
    .operand = "OPERATION",
    .is_operand_optional = true,
    .operands_max = ARGS_OPERANDS_MAX,
    .examples = LINES("pyralog admin", "pyralog admin list_offsets log=orders-0 at=1"),
    .run = admin_run,
};
