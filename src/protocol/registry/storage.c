/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads and changes the registry's table.
 *
 * Every change reads NEXT_ID_KEY first, and rewrites it on the condition that it is unchanged. So
 * changes are serial, whichever nodes make them, and no id is given out twice (REG-1).
 *
 * Two queues keep the changes on one node from spoiling each other's attempts. Each account and
 * each subject has one change at a time. A change that is ready to commit then waits for its turn,
 * and keeps the turn if it must start again, unless it needs another worker.
 */
#include <inttypes.h>

#include "base/time_units.h"
#include "node/service/access_ops.h"
#include "protocol/registry/internal.h"
#include "schema/client/table.h"

enum { CHANGE_MS = 20000, BACKOFF_MS_MAX = 200 };

static enum pyr_err blame_table(enum pyr_err err, struct pyr_error *reterr)
{
    err_wrap(reterr, "the schema registry's table " REGISTRY_TOPIC);
    /* The caller did nothing wrong, and must not take this for a missing schema. */
    return route_status_of(err) < 500 ? err_recode(reterr, PYR_ERR_FAILED) : err;
}

enum pyr_err storage_open(struct registry_call *call, struct pyr_error *reterr)
{
    enum pyr_err err = pyr_kv_connect(call->client, REGISTRY_TOPIC, nullptr, &call->kv, reterr);

    if (err == PYR_OK) {
        err = pyr_kv_reader_open(call->kv, &call->reader, reterr);
    }
    return err == PYR_OK || err == PYR_ERR_NOT_FOUND ? PYR_OK : blame_table(err, reterr);
}

static enum pyr_err create_table(struct registry_call *call, struct pyr_error *reterr)
{
    enum pyr_err err = registry_table_create(call->client->client, reterr);

    return err == PYR_OK ? storage_open(call, reterr) : blame_table(err, reterr);
}

/* -- Reading -- */

static enum pyr_err read_entry(struct registry_call *call,
                               const char *key,
                               struct pyr_kv_entry *ret_entry,
                               struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;

    *ret_entry = (struct pyr_kv_entry){.value = nullptr};
    if (call->kv) {
        err = pyr_kv_get_many(call->reader, &(struct pyr_kv_key){key, strlen(key)}, 1, ret_entry,
                              reterr);
    }
    return err == PYR_OK ? PYR_OK : blame_table(err, reterr);
}

enum pyr_err storage_get(struct registry_call *call,
                         struct registry_key key,
                         struct bytes *ret_value,
                         struct pyr_error *reterr)
{
    struct pyr_kv_entry entry;

    TRY(read_entry(call, key.text, &entry, reterr));
    *ret_value = region_copy(&call->region,
                             (struct bytes){entry.value, entry.value ? entry.value_bytes : 0});
    return registry_charge(call, reterr);
}

enum pyr_err storage_get_json(struct registry_call *call,
                              struct registry_key key,
                              struct json_node **ret_value,
                              struct pyr_error *reterr)
{
    struct bytes value;

    *ret_value = nullptr;
    TRY(storage_get(call, key, &value, reterr));
    if (value.data && json_tree_parse(value, &call->region, ret_value, reterr) != PYR_OK) {
        TRY(registry_charge(call, reterr));
        err_wrap(reterr, "the key '%s'", key.text);
        return blame_table(PYR_ERR_INVALID, reterr);
    }
    return PYR_OK;
}

void storage_scan(struct registry_call *call, struct registry_key prefix)
{
    call->scan_prefix = prefix;
    call->scan_range =
        (struct pyr_kv_range){.prefix = {call->scan_prefix.text, strlen(prefix.text)}};
    call->scan_error.code =
        call->kv ? pyr_kv_scan(call->reader, &call->scan_range, &call->scan_error) : PYR_OK;
}

bool storage_next(struct registry_call *call, struct bytes *ret_key, struct bytes *ret_value)
{
    struct pyr_kv_entry entry;

    if (!call->kv || call->scan_error.code != PYR_OK || !pyr_kv_next(call->reader, &entry)) {
        return false;
    }
    *ret_key = (struct bytes){entry.key, entry.key_bytes};
    *ret_value = (struct bytes){entry.value, entry.value_bytes};
    return true;
}

enum pyr_err storage_scan_error(struct registry_call *call, struct pyr_error *reterr)
{
    struct pyr_error *error = &call->scan_error;

    if (call->kv && error->code == PYR_OK) {
        error->code = pyr_kv_scan_error(call->reader, error);
    }
    return error->code == PYR_OK
               ? PYR_OK
               : blame_table(err_set(reterr, error->code, "%s", error->message), reterr);
}

/* -- Changing -- */

static void add_write(struct registry_call *call,
                      const char *key,
                      struct bytes value,
                      struct pyr_kv_change write)
{
    const struct bytes name = region_copy(&call->region, bytes_of_text(key));

    write.key = name.data;
    write.key_bytes = name.count;
    write.value = region_copy(&call->region, value).data;
    write.value_bytes = value.count;
    write.kind = value.data ? PYR_KV_PUT : PYR_KV_DELETE;
    outbuf_put(&call->writes, (struct bytes){(const uint8_t *)&write, sizeof write});
}

void storage_put(struct registry_call *call, struct registry_key key, struct bytes value)
{
    add_write(call, key.text, value, (struct pyr_kv_change){.condition = PYR_KV_ALWAYS});
}

bool storage_take_write(struct registry_call *call,
                        struct registry_key key,
                        struct bytes *ret_value)
{
    struct pyr_kv_change *writes = (void *)call->writes.data;
    size_t count = call->writes.count / sizeof *writes;

    for (size_t end = count; end > 0; end--) {
        struct pyr_kv_change *write = &writes[end - 1];
        if (bytes_equal((struct bytes){write->key, write->key_bytes}, bytes_of_text(key.text))) {
            *ret_value = (struct bytes){write->value, write->value_bytes};
            memmove(write, write + 1, (count - end) * sizeof *write);
            call->writes.count -= sizeof *write;
            return true;
        }
    }
    return false;
}

static void audit_change(const struct registry_call *call, enum pyr_err err)
{
    const struct access_control *access = call->registry->access;
    const struct http_request *request = call->request;
    char text[2 * PYR_ERROR_MESSAGE_MAX];

    if (access->audit && (err == PYR_OK || err == PYR_ERR_OUTCOME_UNKNOWN)) {
        (void)snprintf(text, sizeof text, "schema registry: %.16s %.400s: %.*s%s", request->method,
                       request->target, (int)MIN(call->response.count, 60),
                       (const char *)outbuf_bytes(&call->response).data,
                       err == PYR_OK ? "" : " (the outcome is unknown)");
        access->audit(access->ctx, AUDIT_CHANGE, request->user ? request->user : "",
                      request->address, text);
    }
}

static bool try_admit_change(struct http_queue *queue, struct http_ticket *ticket)
{
    const char *subject = ticket->request->args[0];

    LIST_FOREACH (link, &queue->admitted) {
        const char *other = container_of(link, struct http_ticket, link)->request->args[0];
        if (subject && other && strcmp(subject, other) == 0) {
            return false;
        }
    }
    return http_queue_account_count(queue, ticket) == 0;
}

static bool try_admit_commit(struct http_queue *queue, struct http_ticket *)
{
    return queue->admitted_count == 0;
}

static enum pyr_err fail_crowded(struct pyr_error *reterr)
{
    return err_set(reterr, PYR_ERR_BUSY,
                   "too many other changes to the schema registry came first; retry");
}

/* Return whether NEXT_ID_KEY is known to differ from @seen. */
static bool has_changed(struct registry_call *call, const struct pyr_kv_entry *seen)
{
    struct pyr_kv_entry now;
    struct pyr_error error;

    if (read_entry(call, NEXT_ID_KEY, &now, &error) != PYR_OK || !now.value) {
        return false;
    }
    return !seen->value || now.version != seen->version;
}

/* Write the changes, unless NEXT_ID_KEY differs from @seen; that is PYR_ERR_CONDITION. */
static enum pyr_err commit_writes(struct registry_call *call,
                                  const struct pyr_kv_entry *seen,
                                  struct pyr_error *reterr)
{
    const struct pyr_kv_change guard = {.condition =
                                            seen->value ? PYR_KV_IF_VERSION : PYR_KV_IF_ABSENT,
                                        .version = seen->version};
    char number[16];

    if (!call->commit_ticket.is_admitted &&
        !http_queue_enter(&call->registry->commits, &call->commit_ticket, HTTP_QUEUE_WAIT_MS)) {
        return fail_crowded(reterr);
    }
    if (has_changed(call, seen)) { /* A write that is rejected would cost an fsync. */
        return err_set(reterr, PYR_ERR_CONDITION, "another change came first");
    }
    (void)snprintf(number, sizeof number, "%010" PRId32, call->next_id);
    add_write(call, NEXT_ID_KEY, bytes_of_text(number), guard);
    TRY(registry_charge(call, reterr));
    if (call->registry->access->audit) {
        TRY(audit_admit_change(call->registry->access, call->is_unrestricted, reterr));
    }
    if (!call->kv) {
        TRY(create_table(call, reterr));
        return err_set(reterr, PYR_ERR_CONDITION, "the table was just created");
    }
    enum pyr_err err = pyr_kv_write(call->kv, (const void *)call->writes.data,
                                    call->writes.count / sizeof guard, nullptr, reterr);
    audit_change(call, err);
    if (err == PYR_ERR_OUT_OF_RANGE) { /* From registry_admit_change. */
        const char *owner = call->request->owner.text;
        return registry_refuse(call, REFUSAL_NOT_PERMITTED, reterr,
                               "'%s' has used up its share of the memory: %s; delete what 'pyralog "
                               "user state' lists for it, or raise limits.memory",
                               owner, reterr->message);
    }
    if (err == PYR_ERR_TOO_LARGE) {
        return registry_refuse(
            call, REFUSAL_TOO_LARGE, reterr,
            "one change may write at most 1 MiB, including a schema's compiled form; split the "
            "schema with references, or delete versions one by one");
    }
    return err == PYR_OK || err == PYR_ERR_CONDITION ? err : blame_table(err, reterr);
}

/* A refusal may rest on reads from before and after another change. If so, withdraw it. */
static bool is_refusal_stale(struct registry_call *call, const struct pyr_kv_entry *seen)
{
    if (call->error_number == 0 || call->error_number == REFUSAL_TOO_LARGE ||
        !has_changed(call, seen)) {
        return false;
    }
    call->error_number = 0;
    call->request->status = 200;
    return true;
}

static enum pyr_err repeat_change(struct registry_call *call,
                                  handler_fn *attempt,
                                  struct pyr_error *reterr)
{
    struct io *io = call->registry->api->io;
    uint64_t deadline_ns = io_now_mono_ns(io) + (CHANGE_MS * NS_PER_MS);

    for (uint32_t pause_ms = 2;; pause_ms = MIN(2 * pause_ms, BACKOFF_MS_MAX)) {
        struct pyr_kv_entry seen;
        region_clear(&call->region);
        outbuf_clear(&call->writes);
        outbuf_clear(&call->response);
        TRY(read_entry(call, NEXT_ID_KEY, &seen, reterr));
        call->next_id = seen.value ? key_number((struct bytes){seen.value, seen.value_bytes}) : 1;

        enum pyr_err err = attempt(call, reterr);
        if (err == PYR_OK) {
            err = call->writes.count > 0 ? commit_writes(call, &seen, reterr)
                                         : registry_charge(call, reterr);
        } else if (is_refusal_stale(call, &seen)) {
            err = PYR_ERR_CONDITION;
        }
        if (err != PYR_ERR_CONDITION) {
            return err;
        }
        uint64_t now_ns = io_now_mono_ns(io); /* Its low digits serve as a random number. */
        if (now_ns > deadline_ns ||
            !http_sleep(call->request, (uint32_t)(now_ns / NS_PER_US % pause_ms))) {
            return fail_crowded(reterr);
        }
    }
}

enum pyr_err storage_change(struct registry_call *call,
                            handler_fn *attempt,
                            struct pyr_error *reterr)
{
    struct registry *registry = call->registry;
    struct http_ticket ticket = {.request = call->request, .try_admit = try_admit_change};

    if (!http_queue_enter(&registry->changes, &ticket, HTTP_QUEUE_WAIT_MS)) {
        return fail_crowded(reterr);
    }
    call->commit_ticket =
        (struct http_ticket){.request = call->request, .try_admit = try_admit_commit};
    enum pyr_err err = repeat_change(call, attempt, reterr);
    http_queue_leave(&registry->commits, &call->commit_ticket);
    http_queue_leave(&registry->changes, &ticket);
    return err;
}
