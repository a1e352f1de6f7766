/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A lock that expires, with a fencing token. The holder appends its input lines to a topic.
 *
 *     cc lock.c $(pkg-config --cflags --libs pyralog) -o lock
 *     echo hello | ./lock 127.0.0.1:9192 10000            the lock expires after 10,000 ms
 *
 * The lock is a key with a time to live, so a holder that crashes does not keep it forever. But a
 * holder that was only slow can then act after it has lost the lock, and it cannot find that out in
 * time. The protected resource must reject it. The key's version grows with every new holder, so it
 * serves as a fencing token: the resource rejects a token once it has seen a higher one.
 */
#include <inttypes.h>
#include <poll.h>
#include <pyralog.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RETRY_MS = 50, LINE_BYTES = 1024 };

/* Connect to the table "locks", and create it if it does not exist. */
static enum pyr_err open_table(struct pyr_client *client,
                               struct pyr_kv **ret_kv,
                               struct pyr_error *error)
{
    struct pyr_topic_options options = {.is_table = true};
    enum pyr_err err = pyr_topic_create(client, "locks", &options, error);
    if (err != PYR_OK && err != PYR_ERR_EXISTS) {
        return err;
    }
    return pyr_kv_connect(client, "locks", NULL, ret_kv, error);
}

/* Wait until the lock is free or has expired, take it, and store its token in @ret_token. */
static enum pyr_err acquire(struct pyr_kv *kv,
                            long ttl_ms,
                            int64_t *ret_token,
                            struct pyr_error *error)
{
    struct pyr_kv_change write = {.key = "report",
                                  .key_bytes = 6,
                                  .value = "",
                                  .ttl_ms = ttl_ms,
                                  .condition = PYR_KV_IF_ABSENT};
    struct pyr_receipt receipt;
    enum pyr_err err;
    while ((err = pyr_kv_write(kv, &write, 1, &receipt, error)) == PYR_ERR_CONDITION) {
        poll(NULL, 0, RETRY_MS);
    }
    if (err == PYR_OK) {
        *ret_token = receipt.offset + 1; /* A token must be positive, unlike the version. */
    }
    return err;
}

/* Delete the lock, unless it has expired: it may then belong to another program. */
static enum pyr_err release(struct pyr_kv *kv, int64_t token, struct pyr_error *error)
{
    struct pyr_kv_change write = {.key = "report",
                                  .key_bytes = 6,
                                  .kind = PYR_KV_DELETE,
                                  .condition = PYR_KV_IF_VERSION,
                                  .version = token - 1};
    enum pyr_err err = pyr_kv_write(kv, &write, 1, NULL, error);
    return err == PYR_ERR_CONDITION ? PYR_OK : err;
}

/* Append the input lines to the topic "report", which checks @token on every append. */
static enum pyr_err write_report(struct pyr_client *client, int64_t token, struct pyr_error *error)
{
    struct pyr_producer_options options = {.token = token};
    struct pyr_producer *producer = NULL;
    enum pyr_err err = pyr_topic_create(client, "report", NULL, error);
    if (err == PYR_OK || err == PYR_ERR_EXISTS) {
        err = pyr_producer_open(client, "report", &options, &producer, error);
    }
    if (err == PYR_OK) {
        err = pyr_producer_fence(producer, 0, error); /* Shut out all earlier holders. */
    }
    if (err == PYR_OK) {
        printf("locked with token %" PRId64 "\n", token);
        fflush(stdout);
    }
    char line[LINE_BYTES];
    while (err == PYR_OK && fgets(line, sizeof line, stdin)) {
        struct pyr_record record = {.value = line, .value_bytes = strcspn(line, "\n")};
        err = pyr_producer_append(producer, 0, &record, NULL, error);
    }
    enum pyr_err closed = pyr_producer_close(producer, err == PYR_OK ? error : NULL);
    return err == PYR_OK ? closed : err;
}

int main(int argument_count, char **arguments)
{
    const char *addresses = argument_count > 1 ? arguments[1] : "127.0.0.1:9192";
    long ttl_ms = argument_count > 2 ? strtol(arguments[2], NULL, 10) : 10000;
    int64_t token = 0;
    struct pyr_error error;
    struct pyr_client *client = NULL;
    struct pyr_kv *kv = NULL;

    enum pyr_err err = pyr_client_open(addresses, NULL, &client, &error);
    if (err == PYR_OK) {
        err = open_table(client, &kv, &error);
    }
    if (err == PYR_OK) {
        err = acquire(kv, ttl_ms, &token, &error);
    }
    if (err == PYR_OK) {
        err = write_report(client, token, &error);
    }
    if (err == PYR_OK) {
        err = release(kv, token, &error);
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
