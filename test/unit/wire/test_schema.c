/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the properties of the message definitions (wire/schema.c) that decoding and compatibility
 * rely on.
 */
#include "lib/case.h"
#include "wire/messages.h"
#include "wire/ops.h"
#include "wire/schema.h"

enum { KINDS_END = 256 };

/* Return the encoded size of @body in @version, with empty strings and arrays. */
static uint32_t bytes_in(const struct wire_body *body, uint8_t version)
{
    static const uint64_t zeros[64];
    CHECK(body->bytes <= sizeof zeros);
    struct wire_walk walk;
    wire_walk_begin(&walk, body, zeros, version);
    const char *value;
    uint32_t bytes = 0;
    for (const struct wire_field *field = wire_walk_next(&walk, &value); field;
         field = wire_walk_next(&walk, &value)) {
        bytes += field->bytes;
    }
    return bytes;
}

/* The decoder bounds row counts by the minimum row size, and WIRE_ARENA_FACTOR must cover every row
 * type. The four bytes of an array's count pay for its alignment. */
TEST(wire_schema, rows_take_bytes_and_bounded_space)
{
    uint32_t rows = 0;
    for (size_t index = 0; wire_entry_at(index); index++) {
        const struct wire_entry *entry = wire_entry_at(index);
        for (uint8_t version = 1; entry->is_row && version <= WIRE_VERSION; version++) {
            uint32_t least = entry->body->bytes_min;
            CHECK(least > 0);
            CHECK(bytes_in(entry->body, version) >= least);
            CHECK(entry->body->bytes <= least * WIRE_ARENA_FACTOR);
            rows++;
        }
    }
    CHECK(rows > 5);
}

TEST(wire_schema, kinds_of_clients_begin_at_64)
{
    for (uint32_t kind = 0; kind < KINDS_END; kind++) {
        const struct wire_kind_row *row = wire_kind_row(kind);
        if (row) {
            CHECK_INT(row->is_peer, kind < 64);
            CHECK_INT(wire_is_peer(kind), kind < 64);
            CHECK(row->since >= 1 && row->since <= WIRE_VERSION);
        }
    }
    CHECK(!wire_is_peer(0));
    CHECK_TEXT(wire_kind_name(0), "UNKNOWN");
    CHECK_TEXT(wire_kind_name(WIRE_FETCH_RESPONSE), "FETCH_RESPONSE");
}

/* The codec walks only the fields that the negotiated version has. No real message has a field
 * newer than version 1 yet, so this test defines its own. */
TEST(wire_walk, skips_fields_of_newer_versions)
{
    static const struct wire_field fields[] = {
        {.name = "first", .type = WIRE_TYPE_U32, .bytes = 4, .at = 0, .since = 1},
        {.name = "added", .type = WIRE_TYPE_U8, .bytes = 1, .at = 4, .since = 2},
        {.name = "last", .type = WIRE_TYPE_U64, .bytes = 8, .at = 8, .since = 1},
    };
    const struct wire_body body = {.fields = fields,
                                   .field_count = 3,
                                   .bytes = 16,
                                   .bytes_min = 12};

    CHECK_INT(bytes_in(&body, 1), 12);
    CHECK_INT(bytes_in(&body, 2), 13);
}

TEST(wire_version_common, is_the_newest_of_both)
{
    CHECK_INT(wire_version_common(1, WIRE_VERSION_MIN - 1), 0);
    CHECK_INT(wire_version_common(1, WIRE_VERSION_MIN), WIRE_VERSION_MIN);
    CHECK_INT(wire_version_common(1, 200), WIRE_VERSION);
    CHECK_INT(wire_version_common(WIRE_VERSION, UINT32_MAX), WIRE_VERSION);
    CHECK_INT(wire_version_common(WIRE_VERSION + 1, 200), 0);
    CHECK_INT(wire_version_common(0, 0), 0);
}

/* The native front end and client_run rely on these properties of every row. */
TEST(wire_ops, have_the_fields_that_their_target_needs)
{
    for (const struct wire_op *op = wire_ops; op < wire_ops + OP_KIND_COUNT; op++) {
        struct wire_message request = {.kind = op->request};
        struct wire_message response = {.kind = op->request + 1};
        if (op->request == WIRE_NO_KIND) {
            CHECK(!op->is_called_by_name);
            continue;
        }
        CHECK(wire_op_of(op->request) == op);
        CHECK(wire_field_find(&response, "error", WIRE_TYPE_ERROR) == &response.as.outcome.error);
        CHECK(wire_field_find(&response, "message", WIRE_TYPE_TEXT) ==
              &response.as.outcome.message);
        if (op->target == WIRE_TO_LEADER || op->target == WIRE_TO_COORDINATOR) {
            CHECK(wire_field_find(&request, "log", WIRE_TYPE_LOG));
        }
        if (op->target != WIRE_TO_ANY && op->target != WIRE_TO_NODE) {
            CHECK(wire_leader_hint(&response));
        }
        if (op->is_called_by_name) {
            CHECK(op->target != WIRE_TO_NODE);
            CHECK(op->target != WIRE_TO_COORDINATOR ||
                  wire_field_find(&request, "group", WIRE_TYPE_TEXT));
        }
    }
}
