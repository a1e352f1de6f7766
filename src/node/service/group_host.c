/* SPDX-License-Identifier: Apache-2.0 */
#include "node/service/group_host.h"

#include <string.h>

/* Applied per step: a few thousand offsets, which takes 1 to 2 ms. */
#define READ_BYTES_MAX ((size_t)128 << 10)

/* -- Applying the log -- */

static void offsets_take(void *ctx, struct bytes batches)
{
    struct groups *groups = ctx;
    ASSERT(!groups->has_failed);

    struct pyr_error error;
    if (offsets_fold(groups->offsets, batches, &error) != PYR_OK) {
        groups->has_failed = true;
        station_tell(groups->resident->station, "groups_unreadable", "%s", error.message);
    }
}

static int64_t offsets_reached(void *ctx)
{
    const struct groups *groups = ctx;

    return offsets_end(groups->offsets);
}

/* Reset the offset table. This never happens on an active coordinator, which is fully caught up. */
static void offsets_begin(void *ctx, int64_t offset)
{
    struct groups *groups = ctx;
    ASSERT(offset > offsets_end(groups->offsets));

    offsets_restart(groups->offsets, offset);
}

enum pyr_err groups_open(struct resident *resident, struct pyr_error *reterr)
{
    static const char prefix[] = OFFSETS_TOPIC "-";
    struct station *station = resident->station;
    ASSERT(!resident->groups);

    if (strncmp(resident->partition->name, prefix, sizeof prefix - 1) != 0) {
        return PYR_OK;
    }
    struct groups *groups = io_alloc(station->io, sizeof *groups, _Alignof(struct groups));
    if (!groups) {
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory creating the group coordinator");
    }
    groups->resident = resident;
    groups->feed = (struct feed){.resident = resident,
                                 .trouble = "groups_unreadable",
                                 .bytes_max = READ_BYTES_MAX,
                                 .ctx = groups,
                                 .end = offsets_reached,
                                 .take = offsets_take,
                                 .restart = offsets_begin};
    enum pyr_err err =
        offsets_create(station->io, prng_next(&station->prng), &groups->offsets, reterr);
    if (err == PYR_OK) {
        err = coordinator_create(station->io, prng_next(&station->prng), &groups->coordinator,
                                 reterr);
    }
    if (err != PYR_OK) {
        groups_close(groups);
        return err;
    }
    resident->groups = groups;
    groups->due_ns = UINT64_MAX;
    groups->waiting_ns = UINT64_MAX;
    groups->next = station->groups;
    station->groups = groups;
    return PYR_OK;
}

void groups_close(struct groups *groups)
{
    if (!groups) {
        return;
    }
    struct groups **place = &groups->resident->station->groups;
    ASSERT(!groups->held.first && !groups->waiting.first && !groups->committing.first);
    while (*place && *place != groups) {
        place = &(*place)->next;
    }
    if (*place) { /* Not listed if opening failed. */
        *place = groups->next;
    }
    coordinator_destroy(groups->coordinator);
    offsets_destroy(groups->offsets);
    io_free(groups->resident->station->io, groups);
}

/* -- Timers -- */

static void groups_due(struct groups *groups, uint64_t due_ns)
{
    struct station *station = groups->resident->station;

    groups->due_ns = due_ns < groups->due_ns ? due_ns : groups->due_ns;
    station->groups_ns = due_ns < station->groups_ns ? due_ns : station->groups_ns;
}

void groups_wake(struct station *station)
{
    if (station->groups_ns > station->now_ns) {
        return;
    }
    station->groups_ns = UINT64_MAX;
    for (struct groups *groups = station->groups; groups; groups = groups->next) {
        ASSERT(groups->resident->groups == groups);
        if (groups->due_ns <= station->now_ns) {
            groups->due_ns = UINT64_MAX;
            resident_wake(groups->resident);
        } else {
            groups_due(groups, groups->due_ns);
        }
    }
}

/* -- Leadership -- */

static void lead_end(struct groups *groups, const struct pyr_error *error)
{
    struct resident *resident = groups->resident;
    ASSERT(error->code != PYR_OK);

    coordinator_clear(groups->coordinator);
    groups->save_count = 0;
    groups->unsaved = NULL;
    groups->epoch = 0;
    groups->since_ns = 0;
    groups->rest_ns = 0;
    queue_refuse(resident->station, &groups->waiting, error, resident_leader(resident));
}

void groups_drop(struct groups *groups, const struct pyr_error *error)
{
    if (!groups) {
        return;
    }
    struct station *station = groups->resident->station;
    const struct pyr_error unknown = {.code = PYR_ERR_TIMEOUT,
                                      .message =
                                          "the replica was closed; the write may still commit"};
    ASSERT(station);
    lead_end(groups, error);
    queue_refuse(station, &groups->held, error, (struct node_id){0});
    queue_refuse(station, &groups->committing, &unknown, (struct node_id){0});
}

/* Return whether everything committed before @since_ns has been applied. */
static bool fold_is_level(const struct groups *groups, uint64_t since_ns)
{
    const struct resident *resident = groups->resident;

    bool is_new =
        member_lease_holds(resident->member) || member_barrier_holds(resident->member, since_ns);
    return is_new && offsets_end(groups->offsets) >= member_replica(resident->member)->committed;
}

/* Start the coordinator in @epoch and load the groups that have members. */
static void lead_begin(struct groups *groups, int32_t epoch)
{
    struct station *station = groups->resident->station;
    struct bytes name = {0};
    struct bytes record;
    struct pyr_error error;
    ASSERT(coordinator_groups(groups->coordinator) == 0);

    while (offsets_group_next(groups->offsets, &name)) {
        if (offsets_members(groups->offsets, name, &record) &&
            coordinator_load(groups->coordinator, name, record, station->now_ns, &error) !=
                PYR_OK) {
            station_tell(station, "group_lost", "%s", error.message);
        }
    }
    groups->epoch = epoch;
    groups->chore_ns = station->now_ns + GROUP_CHORE_NS;
}

/* Start or stop the coordinator as leadership changes. Return whether it is running. */
static bool lead_look(struct groups *groups)
{
    struct resident *resident = groups->resident;
    int32_t epoch = 0;
    bool is_leading = member_leads(resident->member, &epoch);
    const struct pyr_error elsewhere = {.code = PYR_ERR_NOT_LEADER,
                                        .message = "this node is not the group's coordinator"};
    ASSERT(!is_leading || epoch > 0);

    if (groups->epoch != 0 && (!is_leading || epoch != groups->epoch)) {
        lead_end(groups, &elsewhere);
    }
    if (!is_leading) {
        groups->since_ns = 0;
        queue_refuse(resident->station, &groups->held, &elsewhere, resident_leader(resident));
        return false;
    }
    if (groups->epoch == 0) {
        groups->since_ns = groups->since_ns ? groups->since_ns : resident->station->now_ns;
        if (fold_is_level(groups, groups->since_ns)) {
            lead_begin(groups, epoch);
        }
    }
    return groups->epoch != 0;
}

/* -- Writing -- */

/* Append the record of @group. Return false to retry later. */
static bool group_write(struct groups *groups, const struct group *group, struct group_save *save)
{
    const struct resident *resident = groups->resident;
    struct io *io = resident->station->io;
    size_t bytes = group_record_bytes(group);
    size_t room = bytes + GROUP_NAME_BYTES_MAX + OFFSETS_BATCH_HEAD_BYTES;
    uint8_t *memory = io_alloc_raw(io, bytes + room, 1);
    if (!memory) {
        return false;
    }
    ASSERT(bytes > 0);
    group_record_put(group, memory);
    struct offsets_batch batch;
    struct pyr_error error;
    enum pyr_err err = offsets_keep_members(
        group_name(group), (struct bytes){memory, bytes}, partition_now_ms(resident->partition),
        (struct bytes_mut){memory + bytes, room}, &batch, &error);
    ASSERT(err == PYR_OK); /* The buffer was sized for it. */
    err = resident_append(groups->resident, batch.batch, batch.expected_end, &save->answer, &error);
    io_free(io, memory);
    return err == PYR_OK;
}

/* Append the records of changed groups, up to GROUP_SAVES_MAX at a time. */
static void saves_begin(struct groups *groups)
{
    ASSERT(groups->epoch != 0);

    while (groups->save_count < GROUP_SAVES_MAX) {
        struct group *group =
            groups->unsaved ? groups->unsaved : coordinator_unsaved(groups->coordinator);
        struct group_save *save = &groups->saves[groups->save_count];
        *save = (struct group_save){.group = group};
        groups->unsaved = group;
        if (!group || !group_write(groups, group, save)) {
            return;
        }
        groups->unsaved = NULL;
        groups->save_count++;
    }
}

/* Notify the coordinator of records that are committed and applied. */
static void saves_settle(struct groups *groups)
{
    struct resident *resident = groups->resident;
    uint32_t kept = 0;
    ASSERT(groups->save_count <= GROUP_SAVES_MAX);

    for (uint32_t index = 0; index < groups->save_count; index++) {
        const struct group_save save = groups->saves[index];
        bool is_done =
            member_answer_fate(resident->member, &save.answer) == MEMBER_FATE_COMMITTED &&
            offsets_end(groups->offsets) >= save.answer.proposal.offset_end;
        if (is_done) {
            coordinator_saved(groups->coordinator, save.group, resident->station->now_ns);
        } else {
            groups->saves[kept++] = save;
        }
    }
    groups->save_count = kept;
}

/* Return whether a member is joining group @name, so that it must not expire. */
static bool group_is_joining(const struct groups *groups, struct bytes name)
{
    const struct group *group = coordinator_find(groups->coordinator, name);

    return group && group_look(group).state == GROUP_STATE_JOINING;
}

/* Handle the result @err of an append that expires an idle group. Steady offset commits would
 * always conflict with it, so after a conflict they are paused briefly. */
static void rest_look(struct groups *groups, enum pyr_err err)
{
    uint64_t now_ns = groups->resident->station->now_ns;
    ASSERT(groups->chore_ns > now_ns);

    if (err == PYR_OK) {
        groups->rest_ns = 0;
        groups->chore_ns = now_ns + GROUP_LOOK_NS; /* More groups may have expired. */
    } else if (groups->rest_ns == 0) {
        groups->rest_ns = now_ns + GROUP_REST_NS;
        groups->chore_ns = now_ns;
    } else if (groups->rest_ns > now_ns) {
        groups->chore_ns = now_ns;
    } else {
        groups->rest_ns = 0; /* Give up until the next check. */
    }
}

/* Expire one idle group, or refresh its timestamp if it is still in use. */
static void groups_tidy(struct groups *groups)
{
    const struct resident *resident = groups->resident;
    struct io *io = resident->station->io;
    uint64_t now_ns = resident->station->now_ns;
    if (groups->chore_ns > now_ns) {
        return;
    }
    groups->chore_ns = now_ns + GROUP_CHORE_NS;
    uint8_t *memory = io_alloc_raw(io, OFFSETS_BATCH_BYTES_MAX, 1);
    if (!memory) {
        return;
    }
    ASSERT(groups->epoch != 0);
    struct offsets_batch batch = {0};
    struct member_answer answer;
    enum pyr_err err =
        offsets_expire(groups->offsets, partition_now_ms(resident->partition), GROUP_IDLE_MS,
                       (struct bytes_mut){memory, OFFSETS_BATCH_BYTES_MAX}, &batch, NULL);
    bool is_idle = err == PYR_OK && batch.batch.count > 0 && !group_is_joining(groups, batch.group);
    if (is_idle) {
        err = resident_append(groups->resident, batch.batch, batch.expected_end, &answer, NULL);
        rest_look(groups, err);
    }
    io_free(io, memory);
}

/* -- Requests -- */

void groups_wait(struct groups *groups, struct request *request)
{
    uint64_t due_ns = request->deadline_ns;
    ASSERT(request->as.group.wait.verdict == WIRE_VERDICT_WAIT);

    queue_push(&groups->waiting, request);
    groups->waiting_ns = due_ns < groups->waiting_ns ? due_ns : groups->waiting_ns;
}

/* Respond to parked requests that have a result or have timed out. */
static void waiting_look(struct groups *groups)
{
    uint64_t now_ns = groups->resident->station->now_ns;
    struct request_queue queue = groups->waiting;
    bool has_news = coordinator_has_decided(groups->coordinator);
    ASSERT(groups->epoch != 0);

    if (!has_news && groups->waiting_ns > now_ns) {
        return;
    }
    groups->waiting = (struct request_queue){0};
    groups->waiting_ns = UINT64_MAX;
    while (queue.first) {
        struct request *request = queue_pop(&queue);
        struct group_wait *wait = &request->as.group.wait;
        if (wait->verdict == WIRE_VERDICT_WAIT && request->deadline_ns > now_ns) {
            groups_wait(groups, request);
            continue;
        }
        if (wait->verdict == WIRE_VERDICT_WAIT) {
            coordinator_forget(groups->coordinator, wait, now_ns);
        }
        group_answer(groups, request);
    }
}

/* Process queued requests in order, keeping those that must wait. Commits queue behind a pending
 * group deletion, which would otherwise starve. */
static void held_look(struct groups *groups, bool is_ready)
{
    struct station *station = groups->resident->station;
    struct request_queue queue = groups->held;
    bool is_resting = groups->rest_ns > station->now_ns;
    groups->held = (struct request_queue){0};
    ASSERT(!is_ready || groups->epoch != 0);

    while (queue.first) {
        struct request *request = queue_pop(&queue);
        bool may_take = is_ready && !(is_resting && request->kind == WIRE_OFFSETS_COMMIT);
        bool is_taken =
            may_take && fold_is_level(groups, request->since_ns) && group_take(groups, request);
        if (is_taken) {
            continue;
        }
        is_resting = is_resting || request->kind == WIRE_GROUP_DELETE;
        if (request->deadline_ns > station->now_ns) {
            queue_push(&groups->held, request);
            continue;
        }
        const struct pyr_error late = {.code = PYR_ERR_BUSY,
                                       .message = "the group's coordinator is not ready"};
        request_refuse(station, request, &late, (struct node_id){0});
    }
}

static void committing_look(struct groups *groups)
{
    struct resident *resident = groups->resident;
    const struct pyr_error lost = {.code = PYR_ERR_NOT_LEADER,
                                   .message = "this node is not the group's coordinator"};
    const struct pyr_error late = {
        .code = PYR_ERR_TIMEOUT,
        .message = "timed out waiting for the commit; the write may still succeed"};
    ASSERT(resident->member);

    while (groups->committing.first) {
        struct request *request = groups->committing.first;
        enum member_fate fate = member_answer_fate(resident->member, &request->as.group.answer);
        bool is_over = request->deadline_ns <= resident->station->now_ns;
        if (fate == MEMBER_FATE_OPEN && !is_over) {
            return;
        }
        (void)queue_pop(&groups->committing);
        if (fate == MEMBER_FATE_COMMITTED) {
            group_answer(groups, request);
        } else {
            request_refuse(resident->station, request, fate == MEMBER_FATE_LOST ? &lost : &late,
                           resident_leader(resident));
        }
    }
}

bool groups_look(struct groups *groups)
{
    struct resident *resident = groups->resident;
    const struct pyr_error failed = {.code = PYR_ERR_FAILED,
                                     .message =
                                         "cannot read the consumer groups stored on this node"};
    ASSERT(resident->groups == groups);

    if (!groups->has_failed) {
        feed_step(&groups->feed);
    }
    if (groups->has_failed) {
        groups_drop(groups, &failed);
        return false;
    }
    bool is_ready = lead_look(groups);
    if (is_ready) {
        saves_settle(groups);
        waiting_look(groups); /* Respond before later requests change the group. */
    }
    held_look(groups, is_ready);
    if (is_ready) {
        groups_due(groups, coordinator_step(groups->coordinator, resident->station->now_ns));
        waiting_look(groups); /* Respond to members that the step evicted. */
        if (groups->rest_ns <= resident->station->now_ns) {
            saves_begin(groups);
        }
        groups_tidy(groups);
        groups_due(groups, groups->waiting_ns);
        if (groups->rest_ns == 0) { /* While commits are paused, it is polled anyway. */
            groups_due(groups, groups->chore_ns);
        }
    }
    committing_look(groups);
    bool is_beginning = !is_ready && groups->since_ns != 0;
    return is_beginning || groups->held.first || groups->committing.first ||
           groups->save_count > 0 || groups->unsaved || groups->rest_ns != 0;
}
