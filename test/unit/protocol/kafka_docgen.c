/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prints the tables of Kafka's codec.
 *
 *   kafka_pages markdown   the table of docs/reference/kafka-apis.md
 *   kafka_pages layouts    every field of every message in every version, to compare with Kafka's
 */
#include <stdio.h>

#include "protocol/kafka/layout.h"

static const char *const handlers[KAFKA_API_KEY_END] = {
#define API(key, Name, name, first, last, flexible, handler) [key] = #handler,
#include "protocol/kafka/apis.def"
};

static void print_row(const struct kafka_api *api)
{
    if (strcmp(handlers[api->key], "NULL") == 0) {
        return;
    }
    printf("| %d | %s | %d", api->key, api->name, api->version_first);
    if (api->version_last > api->version_first) {
        printf(" to %d", api->version_last);
    }
    printf(" |\n");
}

/* Print a line for the message, and then one for each field. */
static void print_layout(const struct kafka_api *api,
                         int16_t version,
                         bool is_request,
                         struct region *region)
{
    static const char *const types[] = {"bool", "int8",   "int16", "int32", "int64",
                                        "uuid", "string", "bytes", "bytes", "struct"};
    enum kafka_struct type = is_request ? api->request : api->response;
    printf("%s%s %d %d %d\n", api->name, is_request ? "Request" : "Response", api->key, version,
           version >= api->flexible_since);
    struct kafka_walk walk;
    kafka_walk_start(&walk, type, version, kafka_rows_create(region, type, 1));
    while (kafka_walk_next(&walk)) {
        const struct kafka_field *field = walk.field;
        if (field) {
            printf(" %u %s %s%s %d %d\n", walk.depth, field->name,
                   field->is_array && !field->is_single ? "[]" : "", types[field->type],
                   kafka_is_nullable(field, version), field->default_value);
        }
        if (field && field->type == KAFKA_TYPE_ROW) {
            kafka_array_set(walk.value,
                            (struct kafka_array){kafka_rows_create(region, field->row, 1), 1});
        }
    }
}

static void print_layouts(const struct kafka_api *api, struct region *region)
{
    for (int16_t version = api->version_first; version <= api->version_last; version++) {
        print_layout(api, version, true, region);
        print_layout(api, version, false, region);
    }
}

int main(int argc, char **argv)
{
    const struct io_options options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    struct region region = {.bytes_max = SIZE_MAX};
    if (argc != 2 || io_create(&options, &region.io, nullptr) != PYR_OK) {
        return 2;
    }
    bool is_markdown = strcmp(argv[1], "markdown") == 0;
    printf("%s", is_markdown ? "| key | API | versions |\n|---|---|---|\n" : "");
    for (int32_t key = 0; key < KAFKA_API_KEY_END; key++) {
        const struct kafka_api *api = kafka_api_of(key);
        if (api && is_markdown) {
            print_row(api);
        } else if (api) {
            print_layouts(api, &region);
        }
    }
    region_clear(&region);
    io_destroy(region.io);
    return 0;
}
