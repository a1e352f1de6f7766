/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cluster/why_group.h"

#include <inttypes.h>

#include "admin/describe.h"
#include "admin/format.h"
#include "admin/group_reset.h"
#include "protocol/http/records.h"

enum { NEXT_RECORDS_MAX = 3, SHOWN_FIELD_BYTES_MAX = 300, SHOWN_HEADERS_MAX = 8 };

/* Print @field, or its start, and end the line. */
static void print_record_field(struct bytes field)
{
    const struct bytes shown = {field.data, MIN(field.count, SHOWN_FIELD_BYTES_MAX)};

    (void)fputs(field.data ? format_printable(shown).text : "(null)", stdout);
    if (shown.count < field.count) {
        (void)printf("... (%s in all)", format_bytes(field.count).text);
    }
    (void)putchar('\n');
}

static void print_next_record(struct cli_schemas *schemas, const struct pyr_batch *batch)
{
    const struct pyr_record *record = &batch->records[0];
    const struct bytes key = {record->key, record->key_bytes};
    const struct bytes value = {record->value, record->value_bytes};

    (void)printf(
        "The group's next record in %s-%" PRIu32 ":\n  offset     %" PRId64 "\n  timestamp  %s\n",
        batch->topic, batch->partition, record->offset, format_time(record->timestamp_ms).text);
    (void)fflush(stdout); /* Decoding may print a warning. */
    const struct bytes decoded_key = cli_schemas_decode(schemas, FIELD_KEY, key, record);
    (void)fputs("  key        ", stdout);
    print_record_field(decoded_key);
    (void)fflush(stdout);
    const struct bytes decoded_value = cli_schemas_decode(schemas, FIELD_VALUE, value, record);
    (void)fputs("  value      ", stdout);
    print_record_field(decoded_value);
    for (size_t index = 0; index < MIN(record->header_count, SHOWN_HEADERS_MAX); index++) {
        const struct pyr_header *header = &record->headers[index];
        (void)printf(
            "  header     %s=",
            format_printable((struct bytes){(const uint8_t *)header->key, header->key_bytes}).text);
        print_record_field((struct bytes){header->value, header->value_bytes});
    }
    (void)printf("  To see all of it: pyralog consume -p %" PRIu32 " --from=%" PRId64
                 " -c 1 --json %s\n\n",
                 batch->partition, record->offset, format_operand(batch->topic).text);
}

static void show_next_record(struct cli_session *session,
                             struct json *json,
                             struct cli_schemas *schemas,
                             const struct pyr_group_partition *row)
{
    struct pyr_consumer *consumer = nullptr;
    struct pyr_batch batch;
    struct pyr_error error;

    if (group_read_next_record(session->api, row, &consumer, &batch, &error) != PYR_OK) {
        (void)fflush(stdout);
        (void)fprintf(stderr, "pyralog: warning: cannot read the group's next record: %s\n",
                      error.message);
    } else if (batch.record_count > 0 && json) {
        (void)records_put_record(json, schemas->decoder, &batch, &batch.records[0]);
    } else if (batch.record_count > 0) {
        print_next_record(schemas, &batch);
    }
    IGNORE_ERROR(pyr_consumer_close(consumer, nullptr), "it has nothing to commit");
}

void why_print_next_records(struct cli_session *session,
                            struct json *json,
                            const struct schema_options *options)
{
    const struct pyr_group *group = session->diagnosis.group;
    const struct pyr_group_partition *row = group_next_waiting(group, nullptr);
    struct cli_schemas schemas;

    cli_schemas_open(&schemas, session, options);
    if (json) {
        json_begin_array(json, "next_records");
    }
    for (int count = 0; row && count < NEXT_RECORDS_MAX; count++) {
        if (count == 0 || row->stuck_ms > 0) {
            show_next_record(session, json, &schemas, row);
        }
        row = group_next_waiting(group, row);
    }
    if (json) {
        json_end(json);
    }
    cli_schemas_close(&schemas);
}
