/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A transactional outbox: an order is announced in a topic if and only if it was stored.
 *
 *     cc outbox.c $(pkg-config --cflags --libs pyralog) -o outbox
 *     ./outbox 127.0.0.1:9192 17 "5 apples"               store order 17
 *     ./outbox 127.0.0.1:9192                             relay the waiting messages
 *
 * Storing an order and then producing a message would lose the message in a crash between the two.
 * So one transaction writes both into the table, under keys with the same {tag} to keep them in one
 * partition. A relay produces each waiting message and then deletes it. If the relay crashes in
 * between, the message is sent again, and consumers recognize the duplicate by its key.
 */
#include <pyralog.h>
#include <stdio.h>
#include <string.h>

enum { KEY_BYTES = 128 };

/* Connect to the table "purchases", and create it if it does not exist. */
static enum pyr_err open_table(struct pyr_client *client,
                               struct pyr_kv **ret_kv,
                               struct pyr_error *error)
{
    struct pyr_topic_options options = {.is_table = true, .partitions = 3};
    enum pyr_err err = pyr_topic_create(client, "purchases", &options, error);
    if (err != PYR_OK && err != PYR_ERR_EXISTS) {
        return err;
    }
    return pyr_kv_connect(client, "purchases", NULL, ret_kv, error);
}

/* Store the order whose number and text are in @arg, and its message, unless the order exists. */
static bool store_order(struct pyr_kv_txn *txn, void *arg)
{
    char **order = (char **)arg;
    char key[KEY_BYTES];
    snprintf(key, sizeof key, "order/{%.100s}", order[0]);
    if (pyr_kv_txn_get(txn, key, strlen(key), NULL)) {
        return false;
    }
    pyr_kv_txn_put(txn, key, strlen(key), order[1], strlen(order[1]));
    snprintf(key, sizeof key, "outbox/{%.100s}", order[0]);
    pyr_kv_txn_put(txn, key, strlen(key), order[1], strlen(order[1]));
    return true;
}

/* Produce the message @entry, and delete it once the topic has acknowledged it. */
static enum pyr_err send_message(struct pyr_kv *kv,
                                 struct pyr_producer *producer,
                                 const struct pyr_kv_entry *entry,
                                 struct pyr_error *error)
{
    struct pyr_record record = {.key = entry->key,
                                .key_bytes = entry->key_bytes,
                                .value = entry->value,
                                .value_bytes = entry->value_bytes};
    enum pyr_err err = pyr_producer_append(producer, PYR_PARTITION_ANY, &record, NULL, error);
    if (err == PYR_OK) {
        printf("sent %.*s\n", (int)entry->key_bytes, (const char *)entry->key);
        err = pyr_kv_delete(kv, entry->key, entry->key_bytes, error);
    }
    return err == PYR_ERR_NOT_FOUND ? PYR_OK : err; /* Another relay has sent it too. */
}

/* Send all waiting messages to the topic "shipping". */
static enum pyr_err relay(struct pyr_client *client, struct pyr_kv *kv, struct pyr_error *error)
{
    struct pyr_kv_range range = {.prefix = {"outbox/", 7}};
    struct pyr_producer *producer = NULL;
    struct pyr_kv_reader *reader = NULL;
    struct pyr_kv_entry entry;
    enum pyr_err err = pyr_topic_create(client, "shipping", NULL, error);
    if (err == PYR_OK || err == PYR_ERR_EXISTS) {
        err = pyr_producer_open(client, "shipping", NULL, &producer, error);
    }
    if (err == PYR_OK) {
        err = pyr_kv_reader_open(kv, &reader, error);
    }
    if (err == PYR_OK) {
        err = pyr_kv_scan(reader, &range, error);
    }
    while (err == PYR_OK && pyr_kv_next(reader, &entry)) {
        err = send_message(kv, producer, &entry, error);
    }
    if (err == PYR_OK) {
        err = pyr_kv_scan_error(reader, error);
    }
    pyr_kv_reader_close(reader);
    enum pyr_err closed = pyr_producer_close(producer, err == PYR_OK ? error : NULL);
    return err == PYR_OK ? closed : err;
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_kv *kv = NULL;

    enum pyr_err err = pyr_client_open(addresses, NULL, &client, &error);
    if (err == PYR_OK) {
        err = open_table(client, &kv, &error);
    }
    if (err == PYR_OK) {
        err = argument_count > 3 ? pyr_kv_transact(kv, store_order, arguments + 2, &error)
                                 : relay(client, kv, &error);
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
