/* SPDX-License-Identifier: Apache-2.0 */
#include "sql/starts.h"

#include "client/api.h"
#include "client/consumer/fetcher.h"

/* The starts of consecutive partitions. If ranges overlap, the older one counts. */
struct sql_starts {
    struct sql_starts *next; /* A newer range. */
    const char *topic; /* A statement keeps its virtual table when the catalog replaces that. */
    int64_t first;
    int64_t last;
    int64_t offsets[];
};

static struct sql_starts *find_starts(const struct sql_vtab *vtab, int64_t first, int64_t last)
{
    for (struct sql_starts *starts = vtab->catalog->starts; starts; starts = starts->next) {
        if (starts->first <= first && last <= starts->last &&
            strcmp(starts->topic, vtab->name) == 0) {
            return starts;
        }
    }
    return nullptr;
}

static enum pyr_err look_up_starts(const struct sql_vtab *vtab,
                                   struct sql_starts *starts,
                                   struct pyr_error *reterr)
{
    struct client *client = vtab->catalog->client->client;
    uint32_t count = (uint32_t)(starts->last - starts->first + 1);
    struct client_partition **partitions =
        (struct client_partition **)sqlite3_malloc64(count * sizeof(struct client_partition *));

    if (!partitions) {
        return sql_no_memory(reterr);
    }
    for (uint32_t index = 0; index < count; index++) {
        partitions[index] =
            client_topic_partition(client, vtab->topic, (uint32_t)starts->first + index);
    }
    enum pyr_err err = client_find_starts(client, partitions, count, starts->offsets, reterr);
    for (uint32_t index = 0; err == PYR_OK && index < count; index++) {
        starts->offsets[index] = MAX(starts->offsets[index], 0);
    }
    sqlite3_free((void *)partitions);
    return err;
}

enum pyr_err sql_fix_starts(struct sql_vtab *vtab,
                            int64_t first,
                            int64_t last,
                            struct pyr_error *reterr)
{
    if (first > last || find_starts(vtab, first, last)) {
        return PYR_OK;
    }
    size_t count = (size_t)(last - first + 1);
    size_t name_bytes = strlen(vtab->name) + 1;
    struct sql_starts *starts =
        sqlite3_malloc64(sizeof *starts + (count * sizeof *starts->offsets) + name_bytes);
    if (!starts) {
        return sql_no_memory(reterr);
    }
    *starts = (struct sql_starts){.first = first, .last = last};
    starts->topic = memcpy(starts->offsets + count, vtab->name, name_bytes);
    enum pyr_err err = look_up_starts(vtab, starts, reterr);
    if (err != PYR_OK) {
        sqlite3_free(starts);
        return err;
    }
    struct sql_starts **link = &vtab->catalog->starts;
    while (*link) {
        link = &(*link)->next;
    }
    *link = starts;
    return PYR_OK;
}

int64_t *sql_start_of(const struct sql_vtab *vtab, int64_t number)
{
    struct sql_starts *starts = find_starts(vtab, number, number);

    return starts ? &starts->offsets[number - starts->first] : nullptr;
}

void sql_clear_starts(struct sql_catalog *catalog)
{
    for (struct sql_starts *next; catalog->starts; catalog->starts = next) {
        next = catalog->starts->next;
        sqlite3_free(catalog->starts);
    }
    catalog->has_read_rows = false;
}
