/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An embedded key-value table with put, get, delete, list, a counter and a change feed.
 *
 *     cc kv.c $(pkg-config --cflags --libs pyralog) -o kv
 *     ./kv ./data put apple green
 *     ./kv ./data put apricot orange
 *     ./kv ./data list ap
 *     ./kv ./data rename apple pear
 *     ./kv ./data count visits
 *     ./kv ./data changes 2
 *
 * Each change is on stable storage when its call returns, so it survives a crash.
 */
#include <inttypes.h>
#include <pyralog.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Print all keys that begin with @prefix, in order. */
static enum pyr_err list(struct pyr_kv_reader *reader, const char *prefix, struct pyr_error *error)
{
    struct pyr_kv_range range;
    memset(&range, 0, sizeof range);
    range.prefix.data = prefix;
    range.prefix.bytes = strlen(prefix);
    enum pyr_err err = pyr_kv_scan(reader, &range, error);
    struct pyr_kv_entry entry;
    while (err == PYR_OK && pyr_kv_next(reader, &entry)) {
        printf("%.*s %.*s\n", (int)entry.key_bytes, (const char *)entry.key, (int)entry.value_bytes,
               (const char *)entry.value);
    }
    return err;
}

/* Print each change starting at @version: "put" or "delete", and the key. */
static enum pyr_err changes(struct pyr_kv *kv, int64_t version, struct pyr_error *error)
{
    struct pyr_kv_watch *watch = NULL;
    struct pyr_record change;
    enum pyr_err err = pyr_kv_watch_open(kv, NULL, version, &watch, error);
    while (err == PYR_OK) {
        err = pyr_kv_watch_next(watch, 0, &change, error); /* Pass -1 to wait for more. */
        if (err == PYR_OK) {
            printf("%" PRId64 " %s %.*s\n", change.offset, change.value ? "put" : "delete",
                   (int)change.key_bytes, (const char *)change.key);
        }
    }
    pyr_kv_watch_close(watch);
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err;
}

/* Rename a key unless the new name exists. The transaction guarantees that the value is never lost
 * or duplicated, and that no concurrent write is overwritten. */
static bool rename_key(struct pyr_kv_txn *txn, void *arg)
{
    const char **names = arg;
    struct pyr_kv_entry entry;
    if (!pyr_kv_txn_get(txn, names[0], strlen(names[0]), &entry) ||
        pyr_kv_txn_get(txn, names[1], strlen(names[1]), NULL)) {
        return false;
    }
    pyr_kv_txn_put(txn, names[1], strlen(names[1]), entry.value, entry.value_bytes);
    pyr_kv_txn_delete(txn, names[0], strlen(names[0]));
    return true;
}

static enum pyr_err run_command(struct pyr_kv *kv,
                                struct pyr_kv_reader *reader,
                                const char *verb,
                                const char *key,
                                const char *value,
                                struct pyr_error *error)
{
    size_t key_bytes = strlen(key);
    struct pyr_kv_entry entry;
    int64_t sum = 0;
    enum pyr_err err = PYR_OK;
    if (strcmp(verb, "put") == 0) {
        err = pyr_kv_put(kv, key, key_bytes, value, strlen(value), error);
    } else if (strcmp(verb, "delete") == 0) {
        err = pyr_kv_delete(kv, key, key_bytes, error);
    } else if (strcmp(verb, "rename") == 0) {
        const char *names[2] = {key, value};
        err = pyr_kv_transact(kv, rename_key, names, error);
    } else if (strcmp(verb, "count") == 0) {
        err = pyr_kv_add(kv, key, key_bytes, 1, &sum, error);
        printf("%" PRId64 "\n", sum);
    } else if (strcmp(verb, "changes") == 0) {
        err = changes(kv, strtoll(key, NULL, 10), error);
    } else if (strcmp(verb, "list") == 0) {
        err = list(reader, key, error);
    } else {
        err = pyr_kv_get(reader, key, key_bytes, &entry, error);
        if (err == PYR_OK) {
            printf("%.*s\n", (int)entry.value_bytes, (const char *)entry.value);
        }
        err = err == PYR_ERR_NOT_FOUND ? PYR_OK : err;
    }
    return err;
}

int main(int argument_count, char **arguments)
{
    const char *dir = argument_count > 1 ? arguments[1] : "./data";
    const char *verb = argument_count > 2 ? arguments[2] : "list";
    const char *key = argument_count > 3 ? arguments[3] : "";
    const char *value = argument_count > 4 ? arguments[4] : "";
    struct pyr_error error;
    struct pyr_store *store = NULL;
    struct pyr_kv *kv = NULL;
    struct pyr_kv_reader *reader = NULL;
    struct pyr_kv_options options = {.is_ordered = true};

    enum pyr_err err = pyr_store_open(dir, NULL, &store, &error);
    if (err == PYR_OK) {
        err = pyr_kv_open(store, "example", &options, &kv, &error);
    }
    if (err == PYR_OK) {
        err = pyr_kv_reader_open(kv, &reader, &error);
    }
    if (err == PYR_OK) {
        err = run_command(kv, reader, verb, key, value, &error);
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    pyr_kv_reader_close(reader);
    if (pyr_kv_close(kv, &error) != PYR_OK || pyr_store_close(store, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
