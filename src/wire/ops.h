/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The columns of ops.def that clients and nodes share: which request starts each operation, and
 * where a client sends that request.
 */
#pragma once

#include "wire/messages.h"

enum op_kind {

#define OP(kind, ...) OP_##kind,
#include "wire/ops.def"
    OP_KIND_COUNT
};

enum wire_target {
    WIRE_TO_ANY,
    WIRE_TO_NODE, /* A node that the caller chooses. */
    WIRE_TO_CONTROLLER,
    WIRE_TO_LEADER,      /* The leader of the partition in the field `log`. */
    WIRE_TO_COORDINATOR, /* The coordinator of the consumer group in the field `group`. */
};

struct wire_op {
    const char *name;
    enum op_kind kind;
    enum wire_kind request;
    enum wire_target target;
    bool is_called_by_name;
};

extern const struct wire_op wire_ops[OP_KIND_COUNT];

/** Return the operation that a message of @kind requests, or NULL. */
const struct wire_op *wire_op_of(enum wire_kind kind);
