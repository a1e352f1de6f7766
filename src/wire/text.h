/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Converts messages to and from text. A nested field is named by its path:
 *
 *     METADATA v5 #9 shard=0 topics=2 topics[0].name="a" topics[1].name="b"
 */
#pragma once

#include "base/json.h"
#include "wire/messages.h"

enum { WIRE_ARGUMENTS_MAX = 64 };

/** Append " path=value" to @text for each field that @body, a message of @kind, has in @version. */
void wire_format_fields(enum wire_kind kind,
                        const union wire_any *body,
                        uint8_t version,
                        struct strbuf *text);

/** Format @message as one line with its kind and named fields. */
void wire_format(const struct wire_message *message, struct strbuf *text);

/** Write the successful @response as a JSON document, without the fields that describe errors. */
void wire_put_json(struct wire_message *response, struct json *json);

/* Arguments of the form "path=value". An element becomes NULL once it has been taken. */
struct wire_arguments {
    const char *texts[WIRE_ARGUMENTS_MAX];
};

/** Take the argument that starts with @prefix, and return the rest of it. Return NULL if there is
 * none. */
const char *wire_take_argument(struct wire_arguments *arguments, const char *prefix);

/** Set the fields of @message, which has a kind and a zeroed body, from the untrusted @arguments.
 * @message then points into their texts and into @arena. Fails with PYR_ERR_INVALID. */
enum pyr_err wire_parse(struct wire_arguments *arguments,
                        struct wire_arena *arena,
                        struct wire_message *message,
                        struct pyr_error *reterr);
