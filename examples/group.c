/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A consumer group: run several instances, then stop and restart one to see a rebalance.
 *
 *     cc group.c $(pkg-config --cflags --libs pyralog) -o group
 *     ./group 127.0.0.1:9192 numbers [COUNT]      until Ctrl-C, or COUNT records
 */
#include <pyralog.h>
#include <stdio.h>
#include <stdlib.h>

static void on_assigned(void *ctx, const struct pyr_progress *partitions, size_t count)
{
    (void)ctx;
    for (size_t index = 0; index < count; index++) {
        const struct pyr_progress *row = &partitions[index];
        fprintf(stderr, "assigned %s-%u at offset %lld\n", row->topic, row->partition,
                (long long)(row->committed >= 0 ? row->committed : 0));
    }
}

static void on_revoked(void *ctx, const struct pyr_progress *partitions, size_t count, bool is_lost)
{
    (void)ctx;
    for (size_t index = 0; index < count; index++) {
        fprintf(stderr, "%s %s-%u\n", is_lost ? "lost" : "revoked", partitions[index].topic,
                partitions[index].partition);
    }
}

/* Print a polled batch and return its record count. */
static size_t print(const struct pyr_batch *batch)
{
    for (size_t index = 0; index < batch->record_count; index++) {
        const struct pyr_record *record = &batch->records[index];
        printf("%.*s\n", (int)record->value_bytes, (const char *)record->value);
    }
    fflush(stdout);
    return batch->record_count;
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    const char *topics[] = {argument_count > 2 ? arguments[2] : "numbers"};
    size_t wanted = argument_count > 3 ? strtoul(arguments[3], NULL, 10) : SIZE_MAX;
    size_t printed = 0;
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_consumer *consumer = NULL;
    struct pyr_group_options options = {.topics = topics,
                                        .topic_count = 1,
                                        .on_assigned = on_assigned,
                                        .on_revoked = on_revoked};

    enum pyr_err err = pyr_client_open(addresses, NULL, &client, &error);
    if (err == PYR_OK) {
        err = pyr_consumer_open(client, NULL, &consumer, &error);
    }
    if (err == PYR_OK) {
        err = pyr_consumer_join(consumer, "printers", &options, &error);
    }
    struct pyr_batch batch;
    while (err == PYR_OK && printed < wanted) {
        err = pyr_consumer_poll(consumer, -1, &batch, &error);
        printed += err == PYR_OK ? print(&batch) : 0;
    }

    /* Commit, so that the next consumer starts after the printed records. */
    if (err == PYR_OK) {
        err = pyr_consumer_commit(consumer, -1, &error);
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    if (pyr_consumer_close(consumer, &error) != PYR_OK ||
        pyr_client_close(client, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
