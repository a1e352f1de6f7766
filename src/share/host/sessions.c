/* SPDX-License-Identifier: Apache-2.0 */
#include "share/host/sessions.h"

#include <stdlib.h>

#include "base/checksum.h"
#include "io/budget.h"
#include "node/internal.h"
#include "node/service/settings.h"
#include "share/host/leader.h"

/* A value in the map. The entry's version is the epoch that the next request must have. */
struct stored_session {
    uint64_t connection;
    uint64_t account;
    struct share_slot slots[];
};

int share_slot_compare(const void *left, const void *right)
{
    const struct share_slot *one = left;
    const struct share_slot *other = right;
    int order = memcmp(&one->topic, &other->topic, sizeof one->topic);

    return order != 0 ? order : (one->number > other->number) - (one->number < other->number);
}

void share_session_op_init(struct share_session_op *request,
                           const struct session *session,
                           struct bytes group,
                           struct bytes member)
{
    /* Clients do not know the seed, so they cannot choose ids that collide with another user's. */
    uint64_t account = session->user ? session_account(session) : ACCOUNT_NODE;
    uint64_t user = checksum_hash64(session->broker->node->boot_id,
                                    (struct bytes){(const uint8_t *)&account, sizeof account});

    request->group = group;
    request->owner = checksum_hash64(user, member) | 1;
    request->key = checksum_hash64(request->owner, group);
    request->account = session_account(session);
    request->connection = session->id;
    request->op.kind = OP_SHARE_SESSION;
    request->op.shard_key = (uint32_t)request->key;
}

/* -- On the session's shard -- */

static bool contains(struct share_slots slots, const struct share_slot *slot)
{
    return slots.count > 0 &&
           bsearch(slot, slots.items, slots.count, sizeof *slot, share_slot_compare);
}

/* Apply the changes of @request to its `slots`, which have space for the added partitions. */
static void edit_slots(struct share_session_op *request)
{
    const struct share_slots old = request->slots;
    uint32_t count = old.count;

    for (uint32_t index = 0; index < request->added.count; index++) {
        const struct share_slot *slot = &request->added.items[index];
        if (!contains(old, slot) && (index == 0 || share_slot_compare(slot - 1, slot) != 0)) {
            old.items[count] = *slot;
            old.items[count++].joined_ns = request->op.since_ns;
        }
    }
    if (count > old.count) {
        qsort(old.items, count, sizeof *old.items, share_slot_compare);
    }
    request->slots.count = 0;
    for (uint32_t index = 0; index < count; index++) {
        if (!contains(request->forgotten, &old.items[index])) {
            old.items[request->slots.count++] = old.items[index];
        }
    }
}

static int64_t session_bytes(struct bytes value)
{
    return (int64_t)(KV_MAP_ENTRY_BYTES + sizeof(uint64_t) + value.count);
}

/* Return the start of the session @value, which may be unaligned. */
static struct stored_session session_head(struct bytes value)
{
    struct stored_session head;

    memcpy(&head, value.data, sizeof head);
    return head;
}

static void end_session(struct share_sessions *sessions, struct bytes key)
{
    struct kv_view view;

    if (kv_map_get(&sessions->map, key, &view)) {
        budget_charge(sessions->map.io, session_head(view.value).account, MEMORY_SESSIONS,
                      -session_bytes(view.value));
        (void)kv_map_delete(&sessions->map, key);
    }
}

void share_sessions_clear(struct share_sessions *sessions)
{
    struct kv_view first;

    while (kv_map_seek(&sessions->map, (struct bytes){0}, &first)) {
        end_session(sessions, first.key);
    }
}

/* With a @count_max of 0, any number of sessions may be open. */
static enum status update_session(struct share_sessions *sessions,
                                  struct share_session_op *request,
                                  uint64_t count_max)
{
    const struct bytes key = {(const uint8_t *)&request->key, sizeof request->key};
    const struct session *caller = request->op.session;
    const struct stored_session opened = {request->connection, request->account};
    struct kv_view old = {.value = {(const uint8_t *)&opened, sizeof opened}};

    if (request->epoch == SHARE_EPOCH_OPEN) {
        end_session(sessions, key);
        if (count_max > 0 && sessions->map.count >= count_max) {
            return STATUS_SHARE_SESSIONS_FULL;
        }
    } else if (!kv_map_get(&sessions->map, key, &old)) {
        return STATUS_SHARE_NO_SESSION;
    } else if (request->epoch != SHARE_EPOCH_CLOSE && request->epoch != old.version) { /* SSN-1 */
        return STATUS_SHARE_SESSION_EPOCH;
    }
    if (caller->is_internal && session_head(old.value).connection != request->connection) {
        return STATUS_SHARE_NO_SESSION; /* SSN-2 */
    }
    struct stored_session *next = region_alloc(
        &request->op.results, 1, old.value.count + request->added.count * sizeof *next->slots);
    if (next) {
        memcpy(next, old.value.data, old.value.count);
        request->slots.items = next->slots;
        request->slots.count = (uint32_t)((old.value.count - sizeof *next) / sizeof *next->slots);
    }
    if (!next || request->epoch == SHARE_EPOCH_CLOSE) {
        end_session(sessions, key);
        return next ? STATUS_OK : STATUS_NO_MEMORY;
    }
    edit_slots(request);

    const struct bytes value = {(const uint8_t *)next,
                                sizeof *next + request->slots.count * sizeof *next->slots};
    struct io *io = sessions->map.io;
    uint64_t account = next->account;
    int64_t added =
        session_bytes(value) - (request->epoch == SHARE_EPOCH_OPEN ? 0 : session_bytes(old.value));
    if (request->slots.count > SHARE_SESSION_PARTITIONS_MAX ||
        (added > 0 && !budget_admits(io, account, MEMORY_SESSIONS, (uint64_t)added)) ||
        kv_map_put(&sessions->map, key, value, request->epoch % INT32_MAX + 1, nullptr) != PYR_OK) {
        return STATUS_SHARE_SESSIONS_FULL;
    }
    budget_charge(io, account, MEMORY_SESSIONS, added);
    return STATUS_OK;
}

void share_session_start(struct broker_shard *broker, struct op *op)
{
    struct share_session_op *request = (struct share_session_op *)op;
    struct share_sessions *sessions = &share_shard_of(broker)->sessions;

    enum status status = update_session(sessions, request,
                                        service_shard_share(broker, CLUSTER_CONFIG_SHARE_SESSIONS));
    request->first = (uint32_t)prng_below(&broker->prng, MAX(request->slots.count, 1));
    op_complete(broker, op, status);
}

/* -- On the connection's shard -- */

/* Return a copy of the valid name @group at the end of the block of @op. */
static struct bytes keep_name(struct op *op, struct bytes group)
{
    enum { AT = OP_BLOCK_BYTES - GROUP_NAME_BYTES_MAX };

    static_assert(sizeof(struct share_session_op) <= AT && sizeof(struct share_ack_op) <= AT,
                  "the name fits behind the operation");

    group.data = memcpy((uint8_t *)op + AT, group.data, group.count);
    return group;
}

/* Release the records of a closed session. If that fails, their locks expire later. */
static void on_closed(struct op *op)
{
    const struct share_session_op *closed = (const struct share_session_op *)op;
    const struct metadata_view *view = service_metadata(op->origin);

    for (uint32_t index = 0; index < closed->slots.count; index++) {
        const struct share_slot *slot = &closed->slots.items[index];
        const struct view_partition *partition =
            view_partition(view_topic_by_id(view, &slot->topic), slot->number);
        struct share_ack_op *release =
            partition ? (struct share_ack_op *)service_op_create(op->origin) : nullptr;
        if (release) {
            release->op.kind = OP_SHARE_ACK;
            release->op.log = partition->log;
            release->op.shard_key = partition->shard_key;
            release->op.done = service_op_destroy;
            release->group = keep_name(&release->op, closed->group);
            release->owner = closed->owner;
            release->releases_rest = true;
            service_submit(op->session, &release->op);
        }
    }
    service_op_destroy(op);
}

static void run_closer(struct share_session_op *closer)
{
    if (closer && closer->op.origin->is_halted) { /* A drained shard must stay drained. */
        service_op_destroy(&closer->op);
    } else if (closer) {
        service_submit(&closer->op.origin->calls.session, &closer->op);
    }
}

bool share_closers_add(struct share_closers *closers,
                       struct broker_shard *broker,
                       const struct share_session_op *request)
{
    size_t at = 0;
    while (at + 1 < SHARE_SESSIONS_PER_CONNECTION && closers->ops[at] &&
           closers->ops[at]->key != request->key) {
        at++;
    }
    struct share_session_op *closer = closers->ops[at];
    if (!closer || closer->key != request->key) {
        closer = (struct share_session_op *)service_op_create(broker);
        if (!closer) {
            return false;
        }
        closer->op.kind = OP_SHARE_SESSION;
        closer->op.shard_key = request->op.shard_key;
        closer->op.done = on_closed;
        closer->group = keep_name(&closer->op, request->group);
        closer->owner = request->owner;
        closer->key = request->key;
        closer->connection = request->connection;
        closer->epoch = SHARE_EPOCH_CLOSE;
        run_closer(closers->ops[at]);
    }
    memmove(closers->ops + 1, closers->ops, at * sizeof(void *));
    closers->ops[0] = closer;
    return true;
}

void share_closers_run(const struct share_closers *closers)
{
    for (int index = 0; index < SHARE_SESSIONS_PER_CONNECTION; index++) {
        run_closer(closers->ops[index]);
    }
}
