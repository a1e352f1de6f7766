/* SPDX-License-Identifier: Apache-2.0 */
/* Produce a record, and consume it in a group. */
#include <pyralog.h>
#include <stdio.h>

int main(void)
{
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_producer *producer = NULL;
    struct pyr_consumer *consumer = NULL;
    struct pyr_record record = {.value = "paid", .value_bytes = 4};
    struct pyr_receipt receipt;
    struct pyr_batch batch = {0};
    const char *topics[] = {"orders"};
    struct pyr_group_options group = {.topics = topics, .topic_count = 1};

    bool is_ok =
        pyr_client_open("127.0.0.1:9192", NULL, &client, &error) == PYR_OK &&
        pyr_producer_open(client, "orders", NULL, &producer, &error) == PYR_OK &&
        pyr_producer_append(producer, PYR_PARTITION_ANY, &record, &receipt, &error) == PYR_OK &&
        pyr_consumer_open(client, NULL, &consumer, &error) == PYR_OK &&
        pyr_consumer_join(consumer, "billing", &group, &error) == PYR_OK;
    if (is_ok) {
        printf("produced at offset %lld\n", (long long)receipt.offset);
    }
    while (is_ok && batch.record_count == 0) {
        is_ok = pyr_consumer_poll(consumer, -1, &batch, &error) == PYR_OK;
    }
    for (size_t index = 0; index < batch.record_count; index++) {
        record = batch.records[index];
        printf("consumed %.*s\n", (int)record.value_bytes, (const char *)record.value);
    }
    is_ok = is_ok && pyr_consumer_commit(consumer, -1, &error) == PYR_OK;
    if (!is_ok) {
        fprintf(stderr, "%s\n", error.message);
    }
    if (pyr_consumer_close(consumer, &error) != PYR_OK ||
        pyr_producer_close(producer, &error) != PYR_OK ||
        pyr_client_close(client, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return is_ok ? 0 : 1;
}
