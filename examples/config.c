/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Configuration that updates itself: load the settings of one service, then follow their changes.
 *
 *     cc config.c $(pkg-config --cflags --libs pyralog) -o config
 *     ./config 127.0.0.1:9192 web/ &
 *     pyralog kv put settings web/threads 8
 *
 * The program notes the table's versions before it scans, and watches from those versions. A change
 * during the scan may therefore be seen twice, but none is missed. The watch continues through
 * failovers. If it falls so far behind that changes are gone, the program loads the settings again.
 */
#include <pyralog.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Connect to the table "settings", and create it if it does not exist. */
static enum pyr_err open_table(struct pyr_client *client,
                               struct pyr_kv **ret_kv,
                               struct pyr_error *error)
{
    struct pyr_topic_options options = {.is_table = true, .partitions = 3};
    enum pyr_err err = pyr_topic_create(client, "settings", &options, error);
    if (err != PYR_OK && err != PYR_ERR_EXISTS) {
        return err;
    }
    return pyr_kv_connect(client, "settings", NULL, ret_kv, error);
}

/* A real program would update its own copy of the setting here. */
static void apply(const void *key, size_t key_bytes, const void *value, size_t value_bytes)
{
    if (value) {
        printf("%.*s = %.*s\n", (int)key_bytes, (const char *)key, (int)value_bytes,
               (const char *)value);
    } else {
        printf("%.*s is unset\n", (int)key_bytes, (const char *)key);
    }
    fflush(stdout);
}

/* Apply all settings in @range, and store in @ret_versions where their later changes begin. */
static enum pyr_err load(struct pyr_kv *kv,
                         const struct pyr_kv_range *range,
                         int64_t *ret_versions,
                         struct pyr_error *error)
{
    struct pyr_kv_reader *reader = NULL;
    struct pyr_kv_entry entry;
    struct pyr_kv_info info;
    pyr_kv_describe(kv, &info);
    puts("loading"); /* A real program would start with an empty copy. */
    enum pyr_err err = pyr_kv_reader_open(kv, &reader, error);
    for (uint32_t partition = 0; err == PYR_OK && partition < info.partitions; partition++) {
        struct pyr_kv_stats stat;
        err = pyr_kv_stat(kv, partition, &stat, error);
        ret_versions[partition] = err == PYR_OK ? stat.version_end : 0;
    }
    if (err == PYR_OK) {
        err = pyr_kv_scan(reader, range, error);
    }
    while (err == PYR_OK && pyr_kv_next(reader, &entry)) {
        apply(entry.key, entry.key_bytes, entry.value, entry.value_bytes);
    }
    if (err == PYR_OK) {
        err = pyr_kv_scan_error(reader, error);
    }
    pyr_kv_reader_close(reader);
    return err;
}

/* Load the settings that start with @prefix, and apply their changes until an error occurs. */
static enum pyr_err follow(struct pyr_kv *kv, const char *prefix, struct pyr_error *error)
{
    struct pyr_kv_range range = {.prefix = {prefix, strlen(prefix)}};
    struct pyr_kv_watch *watch = NULL;
    struct pyr_kv_info info;
    pyr_kv_describe(kv, &info);
    int64_t *versions = (int64_t *)calloc(info.partitions, sizeof *versions);
    if (!versions) {
        abort();
    }
    enum pyr_err err = load(kv, &range, versions, error);
    if (err == PYR_OK) {
        err = pyr_kv_watch_resume(kv, &range, versions, info.partitions, &watch, error);
    }
    if (err == PYR_OK) {
        puts("watching");
        fflush(stdout);
    }
    while (err == PYR_OK) {
        struct pyr_record change;
        err = pyr_kv_watch_next(watch, -1, &change, error);
        if (err == PYR_OK) {
            apply(change.key, change.key_bytes, change.value, change.value_bytes);
        }
    }
    pyr_kv_watch_close(watch);
    free(versions);
    return err;
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    const char *prefix = argument_count > 2 ? arguments[2] : "web/";
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_kv *kv = NULL;

    enum pyr_err err = pyr_client_open(addresses, NULL, &client, &error);
    if (err == PYR_OK) {
        err = open_table(client, &kv, &error);
    }
    while (err == PYR_OK || err == PYR_ERR_OUT_OF_RANGE) {
        err = follow(kv, prefix, &error);
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    if (pyr_kv_close(kv, &error) != PYR_OK || pyr_client_close(client, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
