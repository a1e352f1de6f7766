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

static void on_assigned(void *ctx, const char *topic, uint32_t partition, int64_t offset)
{
    (void)ctx;
    fprintf(stderr, "assigned %s-%u at offset %lld\n", topic, partition,
            (long long)(offset >= 0 ? offset : 0));
}

static void on_revoked(void *ctx, bool is_lost)
{
    (void)ctx;
    fprintf(stderr, is_lost ? "partitions lost\n" : "partitions revoked\n");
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
    struct pyr_group_options options;
    pyr_group_options_init(&options);
    options.topics = topics;
    options.topic_count = 1;
    options.on_assigned = on_assigned;
    options.on_revoked = on_revoked;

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
        err = pyr_consumer_commit(consumer, &error);
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    pyr_consumer_close(consumer);
    pyr_client_close(client);
    return err == PYR_OK ? 0 : 1;
}
