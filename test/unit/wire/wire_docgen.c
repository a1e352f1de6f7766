/* SPDX-License-Identifier: Apache-2.0 */
/*
 * wire_pages, the helper program of docgen.py.
 *
 *   wire_pages markdown       print the tables of docs/reference/formats/wire.md
 *   wire_pages samples        print each kind, as text and hex, in each version that changed it
 *   wire_pages check FILE     check that the samples in FILE round-trip
 *
 * In a sample, numbers count up from 1001, ids use consecutive bytes, strings hold their field
 * name, and arrays have two rows. This exposes swapped or truncated fields.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "wire/messages.h"
#include "wire/schema.h"
#include "wire/text.h"

enum { KINDS_END = 256, SPACE_BYTES = 1 << 16, LINE_BYTES = 1 << 17, HEX = 16 };

static uint64_t space_data[SPACE_BYTES / sizeof(uint64_t)];
static uint8_t frame_data[SPACE_BYTES];
static char line[LINE_BYTES];
static char expected[LINE_BYTES];

/* -- Markdown -- */

static void type_print(const struct wire_field *field)
{
    static const char *const names[] = {
        [WIRE_TYPE_U8] = "u8",       [WIRE_TYPE_U32] = "u32",   [WIRE_TYPE_U64] = "u64",
        [WIRE_TYPE_I32] = "i32",     [WIRE_TYPE_I64] = "i64",   [WIRE_TYPE_FLAG] = "flag",
        [WIRE_TYPE_ERROR] = "error", [WIRE_TYPE_NODE] = "node", [WIRE_TYPE_LOG] = "id",
        [WIRE_TYPE_STORAGE] = "id",  [WIRE_TYPE_UUID] = "id",   [WIRE_TYPE_TEXT] = "text",
        [WIRE_TYPE_PART] = "one",    [WIRE_TYPE_ROWS] = "rows"};

    if (field->body) {
        printf("%s [%s](#%s)", names[field->type], field->body->name, field->body->name);
    } else {
        printf("%s", names[field->type]);
    }
    if (field->limit > 0) {
        printf(", at most %" PRIu32, field->limit);
    }
}

static void bodies_print(void)
{
    for (size_t index = 0; wire_entry_at(index); index++) {
        const struct wire_entry *entry = wire_entry_at(index);
        printf("\n### %s\n\n%s\n\n| field | type | since | description |\n|---|---|---|---|\n",
               entry->body->name, entry->help);
        for (uint32_t nth = 0; nth < entry->body->field_count; nth++) {
            const struct wire_field *field = &entry->body->fields[nth];
            printf("| %s | ", field->name);
            type_print(field);
            printf(" | %u | %s |\n", field->since, field->help);
        }
    }
}

static void markdown_print(void)
{
    printf("\nThe newest version is %d.\n", WIRE_VERSION);
    printf("\n## Kinds\n\n| number | kind | fields | payload | since | description |\n"
           "|---|---|---|---|---|---|\n");
    for (uint32_t kind = 0; kind < KINDS_END; kind++) {
        const struct wire_kind_row *row = wire_kind_row(kind);
        if (row) {
            printf("| %" PRIu32 " | %s | [%s](#%s) | %s | %u | %s |\n", kind, row->name,
                   row->body->name, row->body->name, row->has_payload ? "batches" : "", row->since,
                   row->help);
        }
    }
    printf("\n## Errors\n\n| number | error | description |\n|---|---|---|\n");
    for (int error = 0; strcmp(err_name((enum pyr_err)error), "PYR_ERR_UNKNOWN") != 0; error++) {
        printf("| %d | %s | %s |\n", error, err_name((enum pyr_err)error),
               err_text((enum pyr_err)error));
    }
    printf("\n## Fields\n");
    bodies_print();
}

/* -- Samples -- */

/* The next values to use in a sample. */
struct counter {
    uint64_t number;
    uint8_t byte;
    size_t used; /* Bytes used in the arena. */
};

static void fill_id(struct counter *counter, void *value)
{
    uint8_t *bytes = value;
    for (size_t index = 0; index < sizeof(struct wire_uuid); index++) {
        bytes[index] = ++counter->byte;
    }
}

static void fill_value(struct counter *counter, const struct wire_field *field, char *value)
{
    uint32_t half = (uint32_t)++counter->number;
    switch (field->bytes) {
    case sizeof(uint8_t):
        *value = field->type == WIRE_TYPE_FLAG ? 1 : 2;
        break;
    case sizeof half:
        half = field->type == WIRE_TYPE_ERROR ? PYR_ERR_NOT_LEADER : half;
        memcpy(value, &half, sizeof half);
        break;
    case sizeof counter->number:
        memcpy(value, &counter->number, sizeof counter->number);
        break;
    default:
        fill_id(counter, value);
        break;
    }
}

/* Fill @message, whose kind and version are set. */
static void make_sample(struct wire_message *message)
{
    const struct wire_kind_row *row = wire_kind_row(message->kind);
    struct counter counter = {.number = 1000};
    memset(space_data, 0, sizeof space_data);
    message->correlation = ++counter.number;
    message->shard = (uint32_t)++counter.number;
    if (row->is_peer) {
        fill_id(&counter, &message->sender.cluster);
        fill_id(&counter, &message->sender.storage);
        message->sender.node.value = (int32_t)++counter.number;
        message->sender.incarnation = ++counter.number;
        message->sender.boot_id = ++counter.number;
    }
    if (row->has_payload) {
        message->payload = bytes_of_text("batches");
    }
    struct wire_walk walk;
    wire_walk_begin(&walk, row->body, &message->as, message->version);
    const char *place;
    const struct wire_field *field;
    while ((field = wire_walk_next(&walk, &place)) != nullptr) {
        char *value = bytes_unconst(place);
        if (field->type == WIRE_TYPE_TEXT) {
            struct bytes text = bytes_of_text(field->name);
            memcpy(value, &text, sizeof text);
        } else if (field->type == WIRE_TYPE_ROWS) {
            char *rows = (char *)space_data + counter.used;
            counter.used += (size_t)align_up(2 * (uint64_t)field->body->bytes, sizeof(uint64_t));
            ASSERT(counter.used <= sizeof space_data);
            wire_rows_set(field, value, rows, 2);
            wire_walk_enter(&walk, field, rows, 2);
        } else {
            fill_value(&counter, field, value);
        }
    }
}

/* Encode @message and print it as text and hex. Return false on failure. */
static bool message_print(const struct wire_message *message, FILE *file)
{
    struct strbuf text = strbuf_of(line, sizeof line);
    wire_format(message, &text);
    size_t bytes = 0;
    struct bytes_mut out = {frame_data, sizeof frame_data};
    if (wire_encode(message, out, &bytes, nullptr) != PYR_OK || text.is_truncated) {
        return false;
    }
    if (message->payload.count > 0) {
        memmove(frame_data + bytes, message->payload.data, message->payload.count);
    }
    strbuf_put(&text, "\n");
    for (size_t index = 0; index < bytes + message->payload.count; index++) {
        strbuf_format(&text, "%02x", frame_data[index]);
    }
    strbuf_put(&text, "\n");
    return !text.is_truncated && (!file || fputs(line, file) >= 0);
}

/* Return whether @version added the kind @row or any of its fields. */
static bool is_new(const struct wire_kind_row *row, uint8_t version)
{
    struct wire_message message = {.kind = row->kind, .version = version};
    make_sample(&message);
    size_t bytes = wire_head_bytes(&message);
    if (version == row->since) {
        return true;
    }
    message.version--;
    return bytes != wire_head_bytes(&message);
}

static bool kind_print(const struct wire_kind_row *row)
{
    bool is_good = true;
    for (uint8_t version = row->since; version <= WIRE_VERSION; version++) {
        struct wire_message message = {.kind = row->kind, .version = version};
        if (is_new(row, version)) {
            make_sample(&message);
            is_good = is_good && message_print(&message, stdout);
        }
    }
    return is_good;
}

static bool samples_print(void)
{
    bool is_good = true;
    for (uint32_t kind = 0; kind < KINDS_END; kind++) {
        const struct wire_kind_row *row = wire_kind_row(kind);
        is_good = is_good && (!row || kind_print(row));
    }
    return is_good;
}

/* -- Checking -- */

static uint8_t digit_of(char digit)
{
    return (uint8_t)(digit <= '9' ? digit - '0' : digit - 'a' + 10);
}

/* Decode the hex line of `expected` and check that it round-trips. */
static bool sample_check(size_t line_bytes)
{
    static uint8_t data[SPACE_BYTES];
    const char *hex = expected + line_bytes;
    size_t count = strcspn(hex, "\n") / 2;
    if (count > sizeof data) {
        return false;
    }
    for (size_t index = 0; index < count; index++) {
        data[index] = (uint8_t)(digit_of(hex[2 * index]) * HEX + digit_of(hex[2 * index + 1]));
    }
    struct wire_arena space = {(uint8_t *)space_data, sizeof space_data, 0};
    struct wire_message message;
    struct pyr_error error;
    if (wire_decode((struct bytes){data, count}, &space, &message, &error) != PYR_OK) {
        printf("%s", error.message);
        return false;
    }
    return message_print(&message, nullptr) && strcmp(line, expected) == 0;
}

/* Return the number of samples in file @name, or -1 if one does not round-trip. */
static int file_check(const char *name)
{
    FILE *file = fopen(name, "r");
    if (!file) {
        perror(name);
        return -1;
    }
    int good = 0;
    while (good >= 0 && fgets(expected, sizeof expected, file)) {
        size_t bytes = strlen(expected);
        bool is_whole = fgets(expected + bytes, (int)(sizeof expected - bytes), file) != nullptr;
        if (is_whole && sample_check(bytes)) {
            good++;
        } else {
            printf("\nexpected: %sfound: %s", expected, line);
            good = -1;
        }
    }
    (void)fclose(file); /* Read-only, so errors do not matter. */
    return good;
}

int main(int argc, char **argv)
{
    if (argc == 2 && strcmp(argv[1], "markdown") == 0) {
        markdown_print();
        return 0;
    }
    if (argc == 2 && strcmp(argv[1], "samples") == 0) {
        return samples_print() ? 0 : 1;
    }
    if (argc == 3 && strcmp(argv[1], "check") == 0) {
        int good = file_check(argv[2]);
        printf("%d\n", good);
        return good > 0 ? 0 : 1;
    }
    fputs("usage: wire_pages markdown | samples | check FILE\n", stderr);
    return 2;
}
