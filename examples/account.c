/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Optimistic concurrency: several programs share an account that is never overdrawn, without a
 * lock.
 *
 *     cc account.c $(pkg-config --cflags --libs pyralog) -o account
 *     ./account 127.0.0.1:9192 100                         deposit
 *     for i in 1 2 3 4; do ./account 127.0.0.1:9192 -30 & done; wait
 *
 * Each record is a change to the balance. A writer reads the log to its end, checks the balance,
 * and appends on the condition that the log still ends there. If another writer appended first, the
 * append fails, and the writer reads the new records and tries again.
 */
#include <pyralog.h>
#include <stdio.h>
#include <stdlib.h>

enum { RECORD_BYTES = 24 };

/* Read to the end of the log, add each change to @balance, and store the end offset in @end. */
static enum pyr_err read_to_end(struct pyr_consumer *consumer,
                                long *balance,
                                int64_t *end,
                                struct pyr_error *error)
{
    struct pyr_batch batch;
    do {
        enum pyr_err err = pyr_consumer_poll(consumer, -1, &batch, error);
        if (err != PYR_OK) {
            return err;
        }
        for (size_t index = 0; index < batch.record_count; index++) {
            *balance += strtol((const char *)batch.records[index].value, NULL, 10);
        }
        *end = batch.offset_next;
    } while (!batch.is_end);
    return PYR_OK;
}

/* Add @amount to the account, unless that would overdraw it. */
static enum pyr_err change(struct pyr_producer *producer,
                           struct pyr_consumer *consumer,
                           long amount,
                           struct pyr_error *error)
{
    char text[RECORD_BYTES];
    int bytes = snprintf(text, sizeof text, "%ld", amount) + 1;
    long balance = 0;
    int64_t end = 0;
    enum pyr_err err = PYR_ERR_CONDITION;
    while (err == PYR_ERR_CONDITION) {
        err = read_to_end(consumer, &balance, &end, error);
        if (err == PYR_OK && balance + amount < 0) {
            printf("refused: there are only %ld\n", balance);
            return PYR_OK;
        }
        if (err == PYR_OK) {
            struct pyr_record record = {.value = text, .value_bytes = (size_t)bytes};
            struct pyr_append append = {.records = &record,
                                        .record_count = 1,
                                        .has_expected_end = true,
                                        .expected_end = end};
            err = pyr_producer_append_batch(producer, 0, &append, NULL, error);
        }
    }
    if (err == PYR_OK) {
        printf("done: there are %ld now\n", balance + amount);
    }
    return err;
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    long amount = argument_count > 2 ? strtol(arguments[2], NULL, 10) : 100;
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_producer *producer = NULL;
    struct pyr_consumer *consumer = NULL;

    enum pyr_err err = pyr_client_open(addresses, NULL, &client, &error);
    if (err == PYR_OK) {
        err = pyr_topic_create(client, "account", NULL, &error);
    }
    if (err == PYR_OK || err == PYR_ERR_EXISTS) {
        err = pyr_producer_open(client, "account", NULL, &producer, &error);
    }
    if (err == PYR_OK) {
        err = pyr_consumer_open(client, NULL, &consumer, &error);
    }
    if (err == PYR_OK) {
        err = pyr_consumer_assign(consumer, "account", 0, PYR_READ_FIRST, -1, &error);
    }
    if (err == PYR_OK) {
        err = change(producer, consumer, amount, &error);
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    if (pyr_consumer_close(consumer, &error) != PYR_OK ||
        pyr_producer_close(producer, &error) != PYR_OK ||
        pyr_client_close(client, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
