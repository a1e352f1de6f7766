/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Encodes and decodes snapshots of the state that is derived from a log, such as producer state.
 *
 * The live state includes uncommitted batches, which are undone while the snapshot is
 * encoded.
 */
#include "base/checksum.h"
#include "base/endian.h"
#include "base/limits.h"
#include "base/mutant.h"
#include "partition/state/state.h"

static const uint8_t magic[4] = {'P', 'F', 'L', 'D'};

enum {
    SNAPSHOT_VERSION = 3,
    HEAD_BYTES = 80,
    CRC_BYTES = 4,
    MEMBERS_BYTES_MAX = 8 + CONTROL_CONFIG_BYTES_MAX,
    PRODUCERS_CLOCK_POSITION = 16,
};

/* Encode the configuration in effect at @offset to @to, and return its size. @membership may be
 * NULL. */
static size_t members_put(const struct config_history *membership, int64_t offset, uint8_t *to)
{
    const struct config_history_row *row =
        membership ? config_history_at(membership, offset) : nullptr;
    if (!row) {
        return 0;
    }
    put_le64(to, (uint64_t)row->offset_end);
    return 8 + config_history_write(row, (struct bytes_mut){to + 8, CONTROL_CONFIG_BYTES_MAX});
}

/* Allocate a snapshot and encode @state into it, with @conditions in place of its own. The
 * caller adds the log id, epoch and checksum. */
static uint8_t *encode_state(const struct partition_state *state,
                             const struct producers_plan *plan,
                             const struct conditions *conditions,
                             size_t *ret_count)
{
    ASSERT(plan->offset == conditions->offset_end);

    uint8_t members[MEMBERS_BYTES_MAX];
    size_t members_bytes = members_put(state->membership, conditions->offset_end, members);
    size_t bytes = plan->bytes;
    bool is_tiered = state->tier.committed.phase > 0;
    size_t members_at = HEAD_BYTES + bytes + (is_tiered ? CONTROL_TIER_BYTES : 0);
    uint8_t *data = io_alloc(state->io, members_at + members_bytes + CRC_BYTES, 1);
    if (!data) {
        return nullptr;
    }
    memcpy(data, magic, sizeof magic);
    put_le16(data + 4, SNAPSHOT_VERSION);
    put_le16(data + 6, (uint16_t)members_bytes);
    put_le64(data + 24, (uint64_t)conditions->offset_end);
    put_le32(data + 36, (uint32_t)bytes);
    put_le64(data + 40, (uint64_t)conditions->last_data_offset);
    put_le64(data + 48, (uint64_t)conditions->token);
    put_le64(data + 56, (uint64_t)conditions->start);
    put_le64(data + 64, (uint64_t)conditions->record_start.value);
    put_le64(data + 72, (uint64_t)conditions->internal_count);
    producers_encode(&state->producers, plan, data + HEAD_BYTES);
    if (is_tiered) {
        control_put_tier(data + HEAD_BYTES + bytes, &state->tier.committed);
    }
    if (members_bytes > 0) {
        memcpy(data + members_at, members, members_bytes);
    }
    *ret_count = members_at + members_bytes + CRC_BYTES;
    return data;
}

uint8_t *partition_state_encode(const struct partition_state *state,
                                const struct log_id *log,
                                const struct epoch_table *epochs,
                                struct snapshot_options options,
                                size_t *ret_count)
{
    ASSERT(state->is_known);
    ASSERT(epochs->offset_end >= state->conditions.committed);

    struct conditions conditions = state->conditions;
    int64_t committed = MAX(conditions.committed, options.is_for_peer ? state->loaded_end : 0);
    bool is_rolled_back =
        MUTANT(snapshot_ahead_of_log) || conditions_truncate(&conditions, committed); /* FOL-3 */
    if (!is_rolled_back || state->tier.committed_end > committed) {
        return nullptr;
    }
    if (state->producers.expiry_end > conditions.offset_end && !options.is_for_peer) {
        return nullptr;
    }
    if (conditions.offset_end > 0 && epochs_is_forgotten(epochs, conditions.offset_end)) {
        /* The state is so far behind the log that the epoch at its offset is no longer known. */
        return nullptr;
    }
    struct producers_plan plan = {.offset = conditions.offset_end,
                                  .bytes_max = options.is_for_peer ? BATCH_BYTES_MAX
                                                                   : SNAPSHOT_BYTES_MAX - MIB};
    uint8_t *data = producers_plan_encoding(&state->producers, &plan)
                        ? encode_state(state, &plan, &conditions, ret_count)
                        : nullptr;
    if (data) {
        size_t checked = *ret_count - CRC_BYTES;
        int64_t offset = (int64_t)get_le64(data + 24);
        ASSERT(offset <= epochs->offset_end);
        memcpy(data + 8, log->value, LOG_ID_BYTES);
        put_le32(data + 32, (uint32_t)epochs_before(epochs, offset));
        put_le32(data + checked, checksum_crc32c(0, (struct bytes){data, checked}));
    }
    return data;
}

/* Return the size of all sections of the snapshot @data but the tier mark. */
static size_t bytes_without_tier(struct bytes data)
{
    return (size_t)HEAD_BYTES + get_le32(data.data + 36) + get_le16(data.data + 6) + CRC_BYTES;
}

/* Return the size of the optional section of the snapshot @data that records uploads to the object
 * store, or 0 if there is none. No flag marks this section: it is present if the snapshot is longer
 * than its other sections add up to. */
static size_t tier_bytes(struct bytes data)
{
    return data.count > bytes_without_tier(data) ? CONTROL_TIER_BYTES : 0;
}

/* Check the framing, checksum and log id of @data. */
static enum pyr_err header_check(struct bytes data, const struct log_id *log)
{
    if (data.count < HEAD_BYTES + PRODUCERS_HEADER_BYTES + CRC_BYTES ||
        memcmp(data.data, magic, sizeof magic) != 0) {
        return PYR_ERR_CORRUPT;
    }
    uint16_t version = get_le16(data.data + 4);
    if (version != SNAPSHOT_VERSION) {
        return version > SNAPSHOT_VERSION ? PYR_ERR_VERSION : PYR_ERR_CORRUPT;
    }
    size_t checked = data.count - CRC_BYTES;
    bool is_valid =
        get_le32(data.data + checked) == checksum_crc32c(0, (struct bytes){data.data, checked}) &&
        bytes_without_tier(data) + tier_bytes(data) == data.count;
    if (!is_valid) {
        return PYR_ERR_CORRUPT;
    }
    return memcmp(data.data + 8, log->value, LOG_ID_BYTES) == 0 ? PYR_OK : PYR_ERR_FOREIGN;
}

/* Decode the membership configuration from @data, part of a snapshot taken at log offset
 * @offset. */
static bool members_get(struct bytes data, int64_t offset, struct config_history_row *ret_row)
{
    bool is_read = data.count > 8 && config_history_read(bytes_after(data, 8), ret_row);
    ret_row->offset_end = is_read ? (int64_t)get_le64(data.data) : 0;
    return is_read && ret_row->offset_end > 0 && ret_row->offset_end <= offset;
}

enum pyr_err partition_state_inspect(struct bytes data,
                                     const struct log_id *log,
                                     struct snapshot_info *ret_info)
{
    TRY(header_check(data, log));
    int64_t clock_ms = (int64_t)get_le64(data.data + HEAD_BYTES + PRODUCERS_CLOCK_POSITION);
    ret_info->position.epoch = (int32_t)get_le32(data.data + 32);
    ret_info->position.end = (int64_t)get_le64(data.data + 24);
    ret_info->clock_ms = MAX(clock_ms, 0);
    size_t members_bytes = get_le16(data.data + 6);
    const uint8_t *members = data.data + data.count - CRC_BYTES - members_bytes;
    ret_info->has_members = members_bytes > 0;
    return members_bytes == 0 || members_get((struct bytes){members, members_bytes},
                                             ret_info->position.end, &ret_info->members)
               ? PYR_OK
               : PYR_ERR_CORRUPT;
}

static enum pyr_err load_producers(struct partition_state *state, struct bytes data)
{
    TRY(producers_decode(&state->producers, data));
    return state->producers.header.offset_end <= state->conditions.offset_end ? PYR_OK
                                                                              : PYR_ERR_CORRUPT;
}

/* Load the snapshot's membership configuration if @state tracks membership and does not know it
 * yet. */
static enum pyr_err load_config(struct partition_state *state,
                                struct bytes data,
                                int64_t offset,
                                int64_t committed)
{
    struct config_history_row row;

    if (data.count == 0 || !state->membership || state->membership->is_known) {
        return PYR_OK;
    }
    if (!members_get(data, offset, &row)) {
        return PYR_ERR_CORRUPT;
    }
    return config_history_start(state->membership, &row, offset, committed);
}

enum pyr_err partition_state_decode(struct partition_state *state,
                                    struct bytes data,
                                    const struct log_id *log,
                                    const struct epoch_table *epochs,
                                    int64_t committed)
{
    ASSERT(committed >= 0);
    ASSERT(committed <= epochs->offset_end);

    partition_state_clear(state);
    TRY(header_check(data, log));
    int64_t offset = (int64_t)get_le64(data.data + 24);
    int32_t epoch = (int32_t)get_le32(data.data + 32);
    int64_t data_end = (int64_t)get_le64(data.data + 40);
    int64_t token = (int64_t)get_le64(data.data + 48);
    int64_t start = (int64_t)get_le64(data.data + 56);
    uint64_t record_start = get_le64(data.data + 64);
    uint64_t internal_count = get_le64(data.data + 72);
    if (offset < 0 || token < CONDITION_NONE) {
        return PYR_ERR_CORRUPT;
    }
    bool are_raw_offsets_valid =
        data_end >= 0 && data_end <= offset && start >= 0 && start <= offset;
    if (!are_raw_offsets_valid || record_start > (uint64_t)offset ||
        internal_count > (uint64_t)offset) {
        return PYR_ERR_CORRUPT;
    }
    bool is_in_log = epochs_may_contain(epochs, (struct quorum_position){epoch, offset});
    if (!is_in_log && !MUTANT(snapshot_ahead_of_log)) { /* FOL-2 */
        return PYR_ERR_OUT_OF_RANGE;
    }
    partition_state_start(state, offset, committed);
    state->loaded_end = offset;
    state->conditions.last_data_offset = data_end;
    state->conditions.token = token;
    state->conditions.start = start;
    state->conditions.record_start.value = (int64_t)record_start;
    state->conditions.internal_count = (int64_t)internal_count;
    size_t producers_bytes = get_le32(data.data + 36);
    enum pyr_err err =
        load_producers(state, (struct bytes){data.data + HEAD_BYTES, producers_bytes});
    const uint8_t *tier = data.data + HEAD_BYTES + producers_bytes;
    if (tier_bytes(data) > 0 && !control_get_tier(tier, &state->tier.committed)) {
        err = PYR_ERR_CORRUPT;
    }
    if (err == PYR_OK) {
        struct bytes members = {tier + tier_bytes(data), get_le16(data.data + 6)};
        err = load_config(state, members, offset, committed);
    }
    if (err != PYR_OK) {
        partition_state_clear(state);
    }
    ASSERT(state->is_known == (err == PYR_OK));
    return err;
}
