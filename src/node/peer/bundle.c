/* SPDX-License-Identifier: Apache-2.0 */
#include "node/peer/bundle.h"

#include <string.h>

#include "base/endian.h"
#include "wire/schema.h"

enum {
    BATCH_BYTES_AT = sizeof(uint16_t),
    STORAGE_AT = BATCH_BYTES_AT + sizeof(uint32_t),
    FIELDS_AT = STORAGE_AT + sizeof(struct storage_id),
};

/* Return the layout of a message of @kind, or NULL if such a message cannot be bundled. */
static const struct wire_body *body_in_bundle(uint32_t kind)
{
    return kind == WIRE_APPEND || kind == WIRE_APPEND_RESPONSE ? wire_kind_row(kind)->body
                                                               : nullptr;
}

size_t bundle_message_bytes(const struct wire_message *message, uint8_t version)
{
    const struct wire_body *body = body_in_bundle(message->kind);

    return body && message->payload.count <= BUNDLE_BATCH_BYTES_MAX
               ? FIELDS_AT + wire_scalars_bytes(body, version) + message->payload.count
               : 0;
}

void bundle_put(const struct wire_message *message, uint8_t version, uint8_t *out)
{
    const struct wire_body *body = wire_kind_row(message->kind)->body;

    put_le16(out, (uint16_t)message->kind);
    put_le32(out + BATCH_BYTES_AT, (uint32_t)message->payload.count);
    memcpy(out + STORAGE_AT, &message->sender.storage, sizeof message->sender.storage);
    wire_scalars_put(body, version, &message->as, out + FIELDS_AT);
    if (message->payload.count > 0) {
        memcpy(out + FIELDS_AT + wire_scalars_bytes(body, version), message->payload.data,
               message->payload.count);
    }
}

bool bundle_take(struct bytes *rest, struct wire_message *message)
{
    const uint8_t *data = rest->data;
    const struct wire_body *body =
        rest->count >= FIELDS_AT ? body_in_bundle(get_le16(data)) : nullptr;
    if (!body) {
        return false;
    }
    size_t batches_at = FIELDS_AT + wire_scalars_bytes(body, message->version);
    size_t batch_bytes = get_le32(data + BATCH_BYTES_AT);

    message->kind = (enum wire_kind)get_le16(data);
    if (batches_at + batch_bytes > rest->count || /* WIR-1 */
        (batch_bytes > 0 && message->kind != WIRE_APPEND) ||
        !wire_scalars_get(body, message->version, data + FIELDS_AT, &message->as)) {
        return false;
    }
    memcpy(&message->sender.storage, data + STORAGE_AT, sizeof message->sender.storage);
    message->payload = (struct bytes){data + batches_at, batch_bytes};
    *rest = bytes_after(*rest, batches_at + batch_bytes);
    return true;
}
