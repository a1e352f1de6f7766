/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Secondary indexes on JSON values.
 *
 *     cc people.c $(pkg-config --cflags --libs pyralog) -o people
 *     ./people ./data put ann '{"age": 41, "address": {"city": "Rome"}}'
 *     ./people ./data put bob '{"age": 9, "address": {"city": "Oslo"}}'
 *     ./people ./data city R
 *     ./people ./data age 18
 *
 * The table has two indexes, which are updated together with it. `city R` lists people whose city
 * starts with R, and `age 18` lists people aged 18 or more.
 */
#include <pyralog.h>
#include <stdio.h>
#include <string.h>

static const struct pyr_kv_index indexes[] = {
    {.name = "city", .kind = PYR_KV_INDEX_TEXT, .field = "address.city"},
    {.name = "age", .kind = PYR_KV_INDEX_NUMBER, .field = "age"},
};

/* Print, in @index order, the people whose city starts with @bound or whose age is at least
 * @bound. */
static enum pyr_err list(struct pyr_kv *kv,
                         const char *index,
                         const char *bound,
                         struct pyr_error *error)
{
    struct pyr_kv_range range;
    struct pyr_kv_reader *reader = NULL;
    struct pyr_kv_entry entry;
    memset(&range, 0, sizeof range);
    range.index = index;
    if (strcmp(index, "city") == 0) {
        range.prefix.data = bound;
        range.prefix.bytes = strlen(bound);
    } else {
        range.first.data = bound;
        range.first.bytes = strlen(bound);
    }
    enum pyr_err err = pyr_kv_reader_open(kv, &reader, error);
    if (err == PYR_OK) {
        err = pyr_kv_scan(reader, &range, error);
    }
    while (err == PYR_OK && pyr_kv_next(reader, &entry)) {
        printf("%.*s %.*s\n", (int)entry.key_bytes, (const char *)entry.key, (int)entry.value_bytes,
               (const char *)entry.value);
    }
    pyr_kv_reader_close(reader);
    return err;
}

int main(int argument_count, char **arguments)
{
    const char *dir = argument_count > 1 ? arguments[1] : "./data";
    const char *verb = argument_count > 2 ? arguments[2] : "age";
    const char *name = argument_count > 3 ? arguments[3] : "";
    const char *value = argument_count > 4 ? arguments[4] : "{}";
    struct pyr_error error;
    struct pyr_store *store = NULL;
    struct pyr_kv *kv = NULL;
    struct pyr_kv_options options = {.indexes = indexes,
                                     .index_count = sizeof indexes / sizeof indexes[0]};

    enum pyr_err err = pyr_store_open(dir, NULL, &store, &error);
    if (err == PYR_OK) {
        err = pyr_kv_open(store, "people", &options, &kv, &error);
    }
    if (err == PYR_OK && strcmp(verb, "put") == 0) {
        err = pyr_kv_put(kv, name, strlen(name), value, strlen(value), &error);
    } else if (err == PYR_OK) {
        err = list(kv, verb, name, &error);
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    if (pyr_kv_close(kv, &error) != PYR_OK || pyr_store_close(store, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
