/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Read all partitions of a topic from the beginning, then follow new records.
 *
 *     cc consume.c $(pkg-config --cflags --libs pyralog) -o consume
 *     ./consume 127.0.0.1:9192 numbers [COUNT]      until Ctrl-C, or COUNT records
 */
#include <pyralog.h>
#include <stdio.h>
#include <stdlib.h>

/* Print a polled batch. The batch is valid until the next call on the consumer. */
static void print(const struct pyr_batch *batch)
{
    if (batch->gap != PYR_GAP_NONE) {
        printf("%s-%u: offsets %lld to %lld are gone\n", batch->topic, batch->partition,
               (long long)batch->gap_first, (long long)batch->offset_next - 1);
    }
    for (size_t index = 0; index < batch->record_count; index++) {
        const struct pyr_record *record = &batch->records[index];
        printf("%.*s\n", (int)record->value_bytes, (const char *)record->value);
    }
    if (batch->is_end) { /* All partitions are caught up; the next poll may block. */
        fflush(stdout);
    }
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    const char *topic = argument_count > 2 ? arguments[2] : "numbers";
    size_t wanted = argument_count > 3 ? strtoul(arguments[3], NULL, 10) : SIZE_MAX;
    size_t printed = 0;
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_consumer *consumer = NULL;

    enum pyr_err err = pyr_client_open(addresses, NULL, &client, &error);
    if (err == PYR_OK) {
        err = pyr_consumer_open(client, NULL, &consumer, &error);
    }
    if (err == PYR_OK) {
        err = pyr_consumer_assign(consumer, topic, PYR_PARTITION_ALL, PYR_READ_FIRST, -1, &error);
    }
    struct pyr_batch batch;
    while (err == PYR_OK && printed < wanted) {
        err = pyr_consumer_poll(consumer, -1, &batch, &error);
        if (err == PYR_OK) {
            print(&batch);
            printed += batch.record_count;
        }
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
