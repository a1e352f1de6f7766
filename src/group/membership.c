/* SPDX-License-Identifier: Apache-2.0 */
#include "group/membership.h"

#include "base/time_units.h"
#include "group/group_limits.h"
#include "group/group_record.h"
#include "io/budget.h"
#include "io/grow.h"

/* The value stored in `names` for each group. */
struct name_entry {
    struct membership *group;
};

/* -- Members -- */

struct membership_member *membership_member(const struct membership *group,
                                            struct bytes id,
                                            struct bytes instance)
{
    LIST_FOREACH (node, &group->members) {
        struct membership_member *member = container_of(node, struct membership_member, node);
        if (instance.count > 0 ? bytes_equal(member->record.instance, instance)
                               : bytes_equal(member->id, id)) {
            return member;
        }
    }
    return nullptr;
}

size_t membership_member_bytes(const struct membership *group,
                               struct bytes id,
                               const struct member_record *record)
{
    /* The constant also exceeds the framing of the record. */
    return MEMBER_LOADED_BYTES + group->name.count + id.count + member_record_put(record, nullptr);
}

void membership_mark_dirty(struct membership *group)
{
    group->is_dirty = true;
    if (!list_is_linked(&group->active)) {
        list_push_back(&group->all->active, &group->active);
    }
}

bool membership_update(struct membership *group,
                       struct membership_member *member,
                       const struct member_record *record)
{
    size_t bytes = member_record_put(record, nullptr);
    uint8_t *data = io_alloc_raw(group->all->io, bytes, 1);
    if (!data) {
        return false;
    }
    const struct bytes value = {data, member_record_put(record, data)};
    if (!bytes_equal(value, member->value)) {
        member->is_dirty = true;
        membership_mark_dirty(group);
    }
    group->bytes = group->bytes + bytes - member->value.count;
    io_free(group->all->io, bytes_unconst(member->value.data));
    member->value = value;
    enum pyr_err err = member_record_get(value, &member->record, nullptr);
    ASSERT(err == PYR_OK);
    return true;
}

struct membership_member *membership_add(struct membership *group,
                                         struct bytes id,
                                         const struct member_record *record)
{
    struct membership_member *member =
        io_alloc(group->all->io, sizeof *member + id.count, alignof(struct membership_member));
    if (!member || !membership_update(group, member, record)) {
        io_free(group->all->io, member);
        return nullptr;
    }
    member->id = (struct bytes){memcpy(member + 1, id.data, id.count), id.count};
    member->resolved_end = -1;
    list_push_back(&group->members, &member->node);
    group->member_count++;
    group->bytes += membership_member_bytes(group, id, record) - member->value.count;
    return member;
}

static void free_member(struct membership *group, struct list_node *node)
{
    struct membership_member *member = container_of(node, struct membership_member, node);

    list_remove(node);
    group->bytes -= membership_member_bytes(group, member->id, &member->record);
    io_free(group->all->io, bytes_unconst(member->value.data));
    io_free(group->all->io, member);
}

void membership_remove(struct membership *group, struct membership_member *member)
{
    group->member_count--;
    group->awaited_ns = 0;
    membership_mark_dirty(group);
    if (member->is_stored) {
        list_remove(&member->node);
        list_push_back(&group->removed, &member->node);
    } else {
        free_member(group, &member->node);
    }
}

void membership_raise_epoch(struct membership *group)
{
    group->epoch += group->epoch < INT32_MAX;
    group->needs_target = true;
    membership_mark_dirty(group);
}

bool membership_try_downgrade(struct membership *group)
{
    /* The batch has a tombstone and an entry in the classic record for each member. */
    if (group->forbids_downgrade || group->member_count == 0 ||
        group->bytes > group->all->batch_bytes_max / 2) {
        return false;
    }
    LIST_FOREACH (node, &group->members) {
        const struct member_record *record =
            &container_of(node, struct membership_member, node)->record;
        if (!member_is_classic(record) || record->epoch != group->target_epoch) { /* MBR-6 */
            return false;
        }
    }
    group->is_downgrading = true;
    membership_mark_dirty(group);
    return true;
}

void membership_after_removal(struct membership *group)
{
    group->needs_target = true;
    if (!membership_try_downgrade(group)) {
        membership_raise_epoch(group);
    }
}

struct bytes member_list_held(enum group_kind kind,
                              const struct member_record *record,
                              struct member_partition *space)
{
    const struct bytes assigned = member_assignment(kind, record);
    uint32_t kept = member_set_count(assigned);
    uint32_t count = member_held_count(kind, record);

    for (uint32_t index = 0; index < count; index++) {
        space[index] = index < kept ? *member_set_at(assigned, index)
                                    : *member_set_at(record->revoking, index - kept);
    }
    return member_set_sort(space, count);
}

/* -- Timers -- */

static uint64_t deadline_ns(const struct membership_member *member)
{
    bool is_rebalancing = member->record.revoking.count > 0 || member->is_awaited;

    return MIN(member->session_ns, is_rebalancing ? member->revoke_ns : UINT64_MAX);
}

static void schedule_member(struct membership *group, const struct membership_member *member)
{
    group->due_ns = MIN(group->due_ns, deadline_ns(member));
    group->all->due_ns = MIN(group->all->due_ns, group->due_ns);
}

/* Apply a shorter session timeout to the members that have been silent since the group was loaded.
 * A restarted node may load a group before its metadata has the group's settings. */
static void shorten_loaded_sessions(struct membership *group, uint64_t session_ns)
{
    LIST_FOREACH (node, &group->members) {
        struct membership_member *member = container_of(node, struct membership_member, node);
        if (member->resolved_end < 0 && !member_is_classic(&member->record)) {
            member->session_ns = MIN(member->session_ns, session_ns);
            schedule_member(group, member);
        }
    }
}

void membership_touch(struct membership *group,
                      struct membership_member *member,
                      uint32_t session_ms,
                      uint64_t now_ns)
{
    if (member_is_classic(&member->record)) {
        session_ms = member->record.session_ms;
    } else {
        if (session_ms < group->session_ms) {
            shorten_loaded_sessions(group, now_ns + (uint64_t)(session_ms * NS_PER_MS));
        }
        group->session_ms = session_ms;
    }
    member->session_ns = now_ns + (uint64_t)(session_ms * NS_PER_MS);
    schedule_member(group, member);
}

void member_start_rebalance(struct membership_member *member, uint64_t now_ns)
{
    member->revoke_ns = now_ns + (uint64_t)(member->record.rebalance_ms * NS_PER_MS);
}

static void expire_members(struct membership *group, uint64_t now_ns)
{
    uint32_t member_count = group->member_count;

    group->due_ns = UINT64_MAX;
    if (group->is_downgrading) {
        return;
    }
    LIST_FOREACH (node, &group->members) {
        struct membership_member *member = container_of(node, struct membership_member, node);
        if (deadline_ns(member) > now_ns) {
            schedule_member(group, member);
        } else {
            membership_remove(group, member);
        }
    }
    if (group->member_count < member_count) {
        membership_after_removal(group);
    }
}

uint64_t memberships_expire(struct memberships *all, uint64_t now_ns)
{
    if (all->due_ns > now_ns) {
        return all->due_ns;
    }
    all->due_ns = UINT64_MAX;
    LIST_FOREACH (node, &all->groups) {
        struct membership *group = container_of(node, struct membership, node);
        if (group->due_ns <= now_ns) {
            expire_members(group, now_ns);
        }
        all->due_ns = MIN(all->due_ns, group->due_ns);
    }
    all->due_ns = MAX(all->due_ns, now_ns + GROUP_POLL_NS);
    return all->due_ns;
}

/* -- Groups -- */

struct membership *membership_find(const struct memberships *all, struct bytes name)
{
    struct kv_view view;
    struct name_entry entry = {0};

    if (kv_map_get(&all->names, name, &view)) {
        memcpy(&entry, view.value.data, sizeof entry);
    }
    return entry.group;
}

/* Return the memory of a group whose members take @bytes, once loaded and once stored. */
static size_t membership_memory_bytes(size_t bytes)
{
    return bytes > 0 ? GROUP_LOADED_BYTES + (2 * bytes) : 0;
}

/* Make @owner the owner of @group, and bring its charge up to date. */
static void charge_membership(struct membership *group, uint64_t owner)
{
    size_t reserved = membership_memory_bytes(group->reserved_bytes);
    size_t stored = membership_memory_bytes(group->stored_bytes);
    size_t bytes = reserved - MIN(stored, reserved) + group->scan.count;

    if (owner != group->owner || bytes != group->charged_bytes) {
        budget_charge(group->all->io, owner, MEMORY_GROUPS, (int64_t)bytes);
        budget_charge(group->all->io, group->owner, MEMORY_GROUPS, -(int64_t)group->charged_bytes);
        group->owner = owner;
        group->charged_bytes = bytes;
    }
}

bool membership_reserve(struct membership *group, uint64_t account, bool owns_group, size_t bytes)
{
    size_t held = account == group->owner ? membership_memory_bytes(group->reserved_bytes) : 0;

    if (bytes <= group->reserved_bytes) {
        return true;
    }
    if (!group_admits_members(group->all->io, account, owns_group,
                              membership_memory_bytes(bytes) - held)) {
        return false;
    }
    group->reserved_bytes = bytes;
    charge_membership(group, account);
    return true;
}

void membership_trim(struct membership *group, size_t bytes)
{
    group->reserved_bytes = MIN(group->reserved_bytes, bytes);
    charge_membership(group, group->owner);
}

void membership_note_stored(struct membership *group)
{
    group->stored_bytes = group->member_count > 0 ? group->bytes : 0;
    charge_membership(group, group->owner);
}

bool membership_grow_scan(struct membership *group, size_t bytes)
{
    bool fits = bytes <= group->scan.count ||
                (budget_admits(group->all->io, group->owner, MEMORY_GROUPS, bytes) &&
                 IO_RESERVE(group->all->io, &group->scan.data, &group->scan.count, bytes));

    charge_membership(group, group->owner);
    return fits;
}

static bool load_members(struct membership *group,
                         const struct offsets *offsets,
                         uint32_t session_ms,
                         uint64_t now_ns)
{
    struct bytes id = {0};
    struct member_record record;

    while (offsets_member_next(offsets, group->name, &id, &record)) {
        struct membership_member *member = membership_add(group, id, &record);
        if (!member) {
            return false;
        }
        member_start_rebalance(member, now_ns);
        membership_touch(group, member, session_ms, now_ns);
    }
    size_t bytes = group->bytes;
    enum group_result result = target_measure(group, nullptr, (struct bytes){0}, &bytes);
    group->reserved_bytes = group->member_count > 0 ? bytes : 0;
    membership_note_stored(group);
    membership_appended(group, 0);
    return result != GROUP_PENDING;
}

struct membership *membership_load(struct memberships *all,
                                   const struct offsets *offsets,
                                   const struct group_commit *commit,
                                   enum group_kind kind,
                                   uint32_t session_ms,
                                   uint64_t now_ns)
{
    const struct bytes name = commit->group;
    const struct group_record_head head = offsets_group_head(offsets, name);
    struct membership *group =
        io_alloc(all->io, sizeof *group + name.count, alignof(struct membership));
    const struct name_entry entry = {group};

    if (!group ||
        kv_map_put(&all->names, name, (struct bytes){(const uint8_t *)&entry, sizeof entry}, 0,
                   nullptr) != PYR_OK) {
        io_free(all->io, group);
        return nullptr;
    }
    *group = (struct membership){.all = all,
                                 .name = {memcpy(group + 1, name.data, name.count), name.count},
                                 .kind = kind,
                                 .owner = commit->owner,
                                 .epoch = MAX(head.generation, GROUP_EPOCH_EMPTY), /* GRP-3 */
                                 .target_epoch = MAX(head.target_epoch, GROUP_EPOCH_EMPTY),
                                 .needs_target = head.target_epoch != head.generation,
                                 /* The previous coordinator may have stored only a part. */
                                 .is_target_partial = head.target_epoch != head.generation,
                                 .bytes = OFFSETS_BATCH_HEAD_BYTES + name.count,
                                 .due_ns = UINT64_MAX};
    list_push_back(&all->groups, &group->node);
    membership_mark_dirty(group);
    if (!load_members(group, offsets, session_ms, now_ns)) {
        membership_unload(group);
        return nullptr;
    }
    return group;
}

void membership_unload(struct membership *group)
{
    struct memberships *all = group->all;

    LIST_FOREACH (node, &group->members) {
        free_member(group, node);
    }
    LIST_FOREACH (node, &group->removed) {
        free_member(group, node);
    }
    if (list_is_linked(&group->active)) {
        list_remove(&group->active);
    }
    list_remove(&group->node);
    (void)kv_map_delete(&all->names, group->name);
    budget_charge(all->io, group->owner, MEMORY_GROUPS, -(int64_t)group->charged_bytes);
    io_free(all->io, group->scan.data);
    io_free(all->io, group);
}

void memberships_clear(struct memberships *all)
{
    LIST_FOREACH (node, &all->groups) {
        membership_unload(container_of(node, struct membership, node));
    }
}

static enum group_state state_of(const struct membership *group)
{
    if (group->member_count == 0 || group->kind == GROUP_KIND_SHARE) {
        return group->member_count == 0 ? GROUP_STATE_EMPTY : GROUP_STATE_STABLE;
    }
    if (group->needs_target) {
        return GROUP_STATE_ASSIGNING;
    }
    LIST_FOREACH (node, &group->members) {
        const struct member_record *record =
            &container_of(node, struct membership_member, node)->record;
        if (record->epoch != group->target_epoch ||
            record->assigned.count != record->target.count) {
            return GROUP_STATE_RECONCILING;
        }
    }
    return GROUP_STATE_STABLE;
}

struct group_view membership_view(const struct membership *group)
{
    const char *assignor = target_uses_range(group) ? "range" : "uniform";

    return (struct group_view){
        .kind = group->kind,
        .state = state_of(group),
        .generation = group->epoch,
        .type = group_kind_name(group->kind),
        .protocol = bytes_of_text(group->kind == GROUP_KIND_SHARE ? "simple" : assignor),
        .member_count = group->member_count,
        .owner = group->owner};
}

/* -- Saving -- */

static enum pyr_err add_records(const struct membership *group,
                                struct bytes classic_record,
                                int64_t now_ms,
                                struct builder *builder)
{
    const struct group_commit commit = {.group = group->name,
                                        .now_ms = now_ms,
                                        .owner = group->owner,
                                        .owner_name =
                                            budget_account_name(group->all->io, group->owner)};
    const struct group_record_head head = {.kind = group->kind,
                                           .state = (uint8_t)state_of(group),
                                           .generation = group->epoch,
                                           .members = group->member_count,
                                           .target_epoch = group->target_epoch};

    /* The tombstones come first, because a removed member may have joined again. */
    LIST_FOREACH (node, &group->removed) {
        const struct membership_member *member = container_of(node, struct membership_member, node);
        TRY(offsets_add_member(builder, &commit, member->id, (struct bytes){0}, nullptr));
    }
    LIST_FOREACH (node, &group->members) {
        const struct membership_member *member = container_of(node, struct membership_member, node);
        if (group->is_downgrading) {
            TRY(offsets_add_member(builder, &commit, member->id, (struct bytes){0}, nullptr));
        } else if (member->is_dirty) {
            TRY(offsets_add_member(builder, &commit, member->id, member->value, nullptr));
        }
    }
    return group->is_downgrading ? offsets_add_group(builder, &commit, classic_record, nullptr)
                                 : offsets_add_head(builder, &commit, &head, nullptr);
}

struct bytes_mut membership_build_batch(const struct membership *group,
                                        struct bytes classic_record,
                                        int64_t now_ms,
                                        struct bytes_mut memory)
{
    struct builder builder;

    builder_init(&builder, memory);
    enum pyr_err err = add_records(group, classic_record, now_ms, &builder);
    ASSERT(err == PYR_OK);
    return builder_seal(&builder, &BATCH_IDENTITY_NONE);
}

void membership_appended(struct membership *group, int64_t end)
{
    LIST_FOREACH (node, &group->removed) {
        free_member(group, node);
    }
    LIST_FOREACH (node, &group->members) {
        struct membership_member *member = container_of(node, struct membership_member, node);
        member->is_dirty = false;
        member->is_stored = true;
    }
    group->is_dirty = false;
    group->saved_end = end;
    if (group->member_count > 0 && !group->is_downgrading) {
        list_remove(&group->active);
    }
}
