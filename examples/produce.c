/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Append to a cluster: one record synchronously, then each input line asynchronously.
 *
 *     cc produce.c $(pkg-config --cflags --libs pyralog) -o produce
 *     pyralog dev                                          in another terminal
 *     seq 100000 | ./produce 127.0.0.1:9192 numbers
 *
 * If you kill a node while it runs, the producer finds the new leader, and each line is still
 * appended exactly once and in order.
 */
#include <pyralog.h>
#include <stdio.h>
#include <string.h>

/* Append "begin" and wait for it; then start an append for each line, and wait for all at the end.
 */
static enum pyr_err append_lines(struct pyr_producer *producer, struct pyr_error *error)
{
    struct pyr_receipt receipt;
    struct pyr_record record = {.value = "begin", .value_bytes = 5};
    enum pyr_err err = pyr_producer_append(producer, 0, &record, &receipt, error);
    if (err == PYR_OK) {
        printf("offset %lld, copies on stable storage: %u, in memory: %u\n",
               (long long)receipt.offset, receipt.replicas_durable, receipt.replicas_in_memory);
    }

    /* The record is copied, so the line buffer can be reused when the call returns. */
    char line[4096];
    while (err == PYR_OK && fgets(line, sizeof line, stdin)) {
        record.value = line;
        record.value_bytes = strcspn(line, "\n");
        err = pyr_producer_start(producer, 0, &record, NULL, NULL, error);
    }
    return err == PYR_OK ? pyr_producer_flush(producer, -1, error) : err;
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    const char *topic = argument_count > 2 ? arguments[2] : "numbers";
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_producer *producer = NULL;

    enum pyr_err err = pyr_client_open(addresses, NULL, &client, &error);
    if (err == PYR_OK) {
        err = pyr_topic_create(client, topic, NULL, &error);
    }
    if (err == PYR_OK || err == PYR_ERR_EXISTS) {
        err = pyr_producer_open(client, topic, NULL, &producer, &error);
    }
    if (err == PYR_OK) {
        err = append_lines(producer, &error);
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    if (pyr_producer_close(producer, &error) != PYR_OK ||
        pyr_client_close(client, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
