/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/admin_call.h"

#include "node/internal.h"

/* The operations that can be forwarded, indexed by the field `action` of an ADMIN message. */
static const enum op_kind actions[] = {OP_TOPIC_CREATE,      OP_TOPIC_ALTER,  OP_TOPIC_DELETE,
                                       OP_REASSIGN,          OP_ACCESS_ALTER, OP_CONFIG_ALTER,
                                       OP_GROUP_CONFIG_ALTER};

#define ACTION_COUNT COUNT_OF(actions)

ASSERT_STATIC(sizeof(struct topic_op) <= OP_BLOCK_BYTES, "a copy fits into an operation's block");

uint8_t admin_action_of(enum op_kind kind)
{
    uint8_t action = 0;

    while (action < ACTION_COUNT && actions[action] != kind) {
        action++;
    }
    ASSERT(action < ACTION_COUNT);
    return action;
}

bool admin_call_init_copy(struct op *op, const struct wire_admin *request)
{
    if (request->action >= ACTION_COUNT || op->origin->index != 0) {
        return false;
    }
    op->kind = actions[request->action];
    ((struct topic_op *)op)->args = *request;
    ((struct topic_op *)op)->is_direct = true;
    return true;
}

void admin_call_fill_response(const struct op *op,
                              struct metadata_encoded_record *memory,
                              struct wire_admin_response *response)
{
    const struct topic_op *copy = (const struct topic_op *)op;

    response->request = copy->args.request;
    response->rejected = (uint8_t)copy->rejected;
    response->metadata_end = op->origin->upcalls->controller_state(op->origin).applied_end;
    if (copy->result) {
        const struct metadata_record record = {.kind = METADATA_RECORD_TOPIC,
                                               .as.topic = *copy->result};
        metadata_record_encode(&record, memory);
        response->key = (struct bytes){memory->key, memory->key_bytes};
        response->value = (struct bytes){memory->value, memory->value_bytes};
    }
}
