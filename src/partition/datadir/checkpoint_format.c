/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/datadir/checkpoint_format.h"

#include "base/assert.h"
#include "base/endian.h"
#include "record/batch.h"
#include "record/control.h"

enum {
    STATE_VERSION = 5,
    STATE_HEADER_BYTES = 16,
    /* Size of the fixed fields that start a log's checkpoint entry, plus the two size fields of its
     * name and its tail. */
    ROW_FIXED_BYTES = 96,
    /* Size of the fixed fields near the end of a log's checkpoint entry, from the flags on. */
    ROW_END_BYTES = 48,
    ROW_FLAG_REPLICATED = 1,
    ROW_FLAG_RELAXED = 2,
    ROW_FLAG_RETAINING = 4,
    ROW_FLAG_INLINE = 8,
    /* The upper bits of the flags hold the assignment epoch, a number that tells apart successive
     * assignments of the partition to this node. */
    ROW_FLAG_ASSIGNMENT = 16,
    ROW_FLAG_MARKERS = 32,
    ROW_FLAG_CONFIG = 64,
    ROW_FLAG_ONLY_COPY = 128,
    ROW_ASSIGNMENT_SHIFT = 8,
    ROW_MARKERS_BYTES = 16,
    ROW_RETAINING_BYTES = 16,
    ROW_KEPT_ENDS_BYTES = 16,
    ROW_INLINE_BYTES = 12,
    ROW_EPOCH_BYTES = 12,
    /* Size of an epoch's row if it includes the number of internal entries. */
    ROW_COUNTED_EPOCH_BYTES = 20,
    ROW_EPOCHS_POSITION = 92,
    ROW_BOUNDARY_BYTES = 36,
    /* Size of this group of fields in a checkpoint entry: two segment boundaries, an offset at
     * which the log is corrupt, the highest timestamp, and the time when corrupt records were last
     * dropped. */
    ROW_BOUNDARIES_BYTES = (2 * ROW_BOUNDARY_BYTES) + 24,
    EXTENSION_HEADER_BYTES = 16,
};

/* Flags that say which optional fields a checkpoint entry has. They are stored in the top bits of
 * the entry's count of leader epochs. */
#define ROW_HAS_BOUNDARIES (UINT32_C(1) << 31)
#define ROW_HAS_TIER_MARK  (UINT32_C(1) << 30)
#define ROW_HAS_KEPT_ENDS  (UINT32_C(1) << 29)

static const uint8_t state_magic[4] = {'P', 'S', 'T', 'A'};

/* Starts an entry's extension. Version 0.4.0 takes that for a part of the configuration field, and
 * ignores it, because no batch has the offset -1 and the length -1. */
static const uint8_t extension_mark[12] = {0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF,
                                           0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF};

size_t checkpoint_header_bytes(void)
{
    return STATE_HEADER_BYTES;
}

static bool has_marker_spans(const struct log_state *state)
{
    return state->purged_marker_span > 0 || state->retaining_marker_span > 0;
}

static bool has_kept_ends(const struct log_state *state)
{
    return state->tombstones_end > 0 || state->markers_end > 0;
}

/* Return the encoded size of the log's leader epochs, and of the segment boundaries that follow
 * them in a checkpoint entry. */
static size_t history_bytes(const struct log_state *state)
{
    if (!state->has_boundaries) {
        return (size_t)ROW_EPOCH_BYTES * state->epoch_count;
    }
    return ((size_t)ROW_COUNTED_EPOCH_BYTES * state->epoch_count) + ROW_BOUNDARIES_BYTES;
}

static size_t tier_mark_bytes(const struct log_state *state)
{
    return state->tier_mark.phase > 0 ? CONTROL_TIER_BYTES : 0;
}

static bool has_extension(const struct log_state *state)
{
    return state->versions.count > 0;
}

/* Return the size of the configuration batch and of the extension that follows it. */
static size_t config_field_bytes(const struct log_state *state)
{
    size_t header_bytes = has_extension(state) ? EXTENSION_HEADER_BYTES : 0;

    return state->config_batch.count + header_bytes + state->versions.count;
}

size_t checkpoint_entry_bytes(const struct log_state *state)
{
    size_t name_bytes = strlen(state->name);
    ASSERT(name_bytes < LOG_NAME_BYTES_MAX);
    size_t bytes = ROW_FIXED_BYTES + history_bytes(state) + tier_mark_bytes(state) + name_bytes +
                   state->tail.count + ROW_END_BYTES + state->peer_acks.count +
                   config_field_bytes(state) + state->cached_bytes;
    if (has_kept_ends(state)) {
        bytes += ROW_KEPT_ENDS_BYTES;
    }
    if (state->retaining_to > 0) {
        bytes += ROW_RETAINING_BYTES;
    }
    if (has_marker_spans(state)) {
        bytes += ROW_MARKERS_BYTES;
    }
    if (state->is_inline) {
        bytes += ROW_INLINE_BYTES;
    }
    return bytes;
}

void checkpoint_header_encode(uint8_t *data, uint32_t count)
{
    memset(data, 0, STATE_HEADER_BYTES);
    memcpy(data, state_magic, sizeof state_magic);
    put_le16(data + 4, STATE_VERSION);
    put_le32(data + 8, count);
}

static uint32_t row_flags(const struct log_state *state)
{
    uint32_t assignment = 0;
    if (state->has_assignment_epoch &&
        state->assignment_epoch <= UINT32_MAX >> ROW_ASSIGNMENT_SHIFT) {
        assignment = ROW_FLAG_ASSIGNMENT | state->assignment_epoch << ROW_ASSIGNMENT_SHIFT;
    }
    return assignment | (state->is_replicated ? ROW_FLAG_REPLICATED : 0) |
           (state->has_relaxed_acks ? ROW_FLAG_RELAXED : 0) |
           (state->retaining_to > 0 ? ROW_FLAG_RETAINING : 0) |
           (has_marker_spans(state) ? ROW_FLAG_MARKERS : 0) |
           (config_field_bytes(state) > 0 ? ROW_FLAG_CONFIG : 0) |
           (state->is_only_copy ? ROW_FLAG_ONLY_COPY : 0) |
           (state->is_inline ? ROW_FLAG_INLINE : 0);
}

/* Write the optional fields of a checkpoint entry, whose presence its flags indicate. Return the
 * position after them. */
static uint8_t *put_optional_fields(uint8_t *cursor, const struct log_state *state)
{
    if (state->retaining_to > 0) {
        put_le64(cursor, (uint64_t)state->retaining_to);
        put_le64(cursor + 8, (uint64_t)state->retaining_since_ms);
        cursor += ROW_RETAINING_BYTES;
    }
    if (has_marker_spans(state)) {
        put_le64(cursor, (uint64_t)state->purged_marker_span);
        put_le64(cursor + 8, (uint64_t)state->retaining_marker_span);
        cursor += ROW_MARKERS_BYTES;
    }
    if (state->is_inline) {
        put_le32(cursor, state->assignment_epoch);
        put_le64(cursor + 4, (uint64_t)state->inline_committed);
        cursor += ROW_INLINE_BYTES;
    }
    return cursor;
}

static void boundary_put(uint8_t *data, const struct digest_entry *boundary)
{
    put_le64(data, (uint64_t)boundary->offset);
    put_le64(data + 8, boundary->digest);
    put_le64(data + 16, (uint64_t)boundary->clock_ms);
    put_le64(data + 24, (uint64_t)boundary->internal_count);
    put_le32(data + 32, (uint32_t)boundary->epoch);
}

static void history_put(uint8_t *cursor, const struct log_state *state)
{
    for (uint32_t index = 0; index < state->epoch_count; index++) {
        put_le32(cursor, (uint32_t)state->epochs[index].epoch);
        put_le64(cursor + 4, (uint64_t)state->epochs[index].offset_start);
        if (state->has_boundaries) {
            put_le64(cursor + ROW_EPOCH_BYTES, (uint64_t)state->epochs[index].internal_count);
        }
        cursor += state->has_boundaries ? ROW_COUNTED_EPOCH_BYTES : ROW_EPOCH_BYTES;
    }
    if (state->has_boundaries) {
        boundary_put(cursor, &state->first);
        cursor += ROW_BOUNDARY_BYTES;
        boundary_put(cursor, &state->uncompacted);
        put_le64(cursor + ROW_BOUNDARY_BYTES, (uint64_t)state->damage_offset);
        put_le64(cursor + ROW_BOUNDARY_BYTES + 8, (uint64_t)state->timestamp_max);
        put_le64(cursor + ROW_BOUNDARY_BYTES + 16, (uint64_t)state->loss_ms);
    }
}

static void config_field_put(uint8_t *cursor, const struct log_state *state)
{
    if (state->config_batch.count > 0) {
        memcpy(cursor, state->config_batch.data, state->config_batch.count);
        cursor += state->config_batch.count;
    }
    if (has_extension(state)) {
        memcpy(cursor, extension_mark, sizeof extension_mark);
        put_le32(cursor + sizeof extension_mark, 0); /* Flags, which only version 0.5.0 used. */
        memcpy(cursor + EXTENSION_HEADER_BYTES, state->versions.data, state->versions.count);
    }
}

size_t checkpoint_entry_encode(uint8_t *data, const struct log_state *state)
{
    size_t bytes = checkpoint_entry_bytes(state);
    size_t name_bytes = strlen(state->name);
    ASSERT(bytes <= UINT32_MAX);

    put_le32(data, (uint32_t)bytes);
    memcpy(data + 4, state->id.value, LOG_ID_BYTES);
    put_le32(data + 20, (uint32_t)state->promised_epoch);
    put_le32(data + 24, (uint32_t)state->epoch_last);
    put_le64(data + 28, (uint64_t)state->offset_start);
    put_le64(data + 36, (uint64_t)state->offset_end);
    put_le64(data + 44, (uint64_t)state->segment_base);
    put_le32(data + 52, state->segment_position);
    put_le64(data + 56, state->digest);
    put_le64(data + 64, state->entry_number);
    put_le64(data + 72, (uint64_t)state->clock_ms);
    put_le64(data + 80, (uint64_t)state->cleaned_to);
    put_le32(data + 88, state->epoch_count | (state->has_boundaries ? ROW_HAS_BOUNDARIES : 0) |
                            (state->tier_mark.phase > 0 ? ROW_HAS_TIER_MARK : 0) |
                            (has_kept_ends(state) ? ROW_HAS_KEPT_ENDS : 0));
    history_put(data + ROW_EPOCHS_POSITION, state);
    uint8_t *cursor = data + ROW_EPOCHS_POSITION + history_bytes(state);
    if (has_kept_ends(state)) {
        put_le64(cursor, (uint64_t)state->tombstones_end);
        put_le64(cursor + 8, (uint64_t)state->markers_end);
        cursor += ROW_KEPT_ENDS_BYTES;
    }
    if (state->tier_mark.phase > 0) {
        control_put_tier(cursor, &state->tier_mark);
        cursor += CONTROL_TIER_BYTES;
    }
    put_le16(cursor, (uint16_t)name_bytes);
    memcpy(cursor + 2, state->name, name_bytes);
    cursor += 2 + name_bytes;
    ASSERT(state->tail.count < BLOCK_BYTES);
    put_le16(cursor, (uint16_t)state->tail.count);
    if (state->tail.count > 0) {
        memcpy(cursor + 2, state->tail.data, state->tail.count);
    }
    cursor += 2 + state->tail.count;
    put_le32(cursor, row_flags(state));
    put_le32(cursor + 4, (uint32_t)state->cached_bytes);
    put_le64(cursor + 8, (uint64_t)state->purged_to);
    put_le32(cursor + 16, (uint32_t)state->peer_acks.count);
    put_le32(cursor + 20, (uint32_t)state->previous_log_end.epoch);
    put_le64(cursor + 24, (uint64_t)state->previous_log_end.end);
    put_le64(cursor + 32, (uint64_t)state->record_start.value);
    put_le64(cursor + 40, (uint64_t)state->internal_count);
    cursor = put_optional_fields(cursor + ROW_END_BYTES, state);
    if (state->peer_acks.count > 0) {
        memcpy(cursor, state->peer_acks.data, state->peer_acks.count);
    }
    cursor += state->peer_acks.count;
    config_field_put(cursor, state);
    ASSERT(cursor + config_field_bytes(state) + state->cached_bytes == data + bytes);
    return bytes;
}

enum pyr_err checkpoint_header_decode(struct bytes body,
                                      uint32_t *ret_count,
                                      struct pyr_error *reterr)
{
    bool is_ours =
        body.count >= STATE_HEADER_BYTES && memcmp(body.data, state_magic, sizeof state_magic) == 0;
    if (!is_ours) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the body of the checkpoint file has a bad magic number");
    }
    uint16_t version = get_le16(body.data + 4);
    if (version != STATE_VERSION) {
        return err_set(
            reterr, PYR_ERR_VERSION,
            "the checkpoint has state version %u, but this program reads only version %d; "
            "use the version of Pyralog that wrote it",
            version, STATE_VERSION);
    }
    *ret_count = get_le32(body.data + 8);
    return PYR_OK;
}

static void row_fixed_get(const uint8_t *data, struct log_state *state)
{
    memcpy(state->id.value, data + 4, LOG_ID_BYTES);
    state->promised_epoch = (int32_t)get_le32(data + 20);
    state->epoch_last = (int32_t)get_le32(data + 24);
    state->offset_start = (int64_t)get_le64(data + 28);
    state->offset_end = (int64_t)get_le64(data + 36);
    state->segment_base = (int64_t)get_le64(data + 44);
    state->segment_position = get_le32(data + 52);
    state->digest = get_le64(data + 56);
    state->entry_number = get_le64(data + 64);
    state->clock_ms = (int64_t)get_le64(data + 72);
    state->cleaned_to = (int64_t)get_le64(data + 80);
    state->epoch_count =
        get_le32(data + 88) & ~(ROW_HAS_BOUNDARIES | ROW_HAS_TIER_MARK | ROW_HAS_KEPT_ENDS);
    state->has_boundaries = (get_le32(data + 88) & ROW_HAS_BOUNDARIES) != 0;
}

static bool boundary_get(const uint8_t *data, struct digest_entry *ret_boundary)
{
    *ret_boundary = (struct digest_entry){.offset = (int64_t)get_le64(data),
                                          .digest = get_le64(data + 8),
                                          .clock_ms = (int64_t)get_le64(data + 16),
                                          .internal_count = (int64_t)get_le64(data + 24),
                                          .epoch = (int32_t)get_le32(data + 32)};
    return ret_boundary->internal_count >= 0 &&
           ret_boundary->internal_count <= ret_boundary->offset && ret_boundary->epoch >= -1;
}

static bool history_get(const uint8_t *data, struct log_state *state)
{
    if (!state->has_boundaries) {
        return true;
    }
    const uint8_t *first = data + history_bytes(state) - ROW_BOUNDARIES_BYTES;
    const uint8_t *uncompacted = first + ROW_BOUNDARY_BYTES;

    state->epoch_rows = data;
    state->damage_offset = (int64_t)get_le64(uncompacted + ROW_BOUNDARY_BYTES);
    state->timestamp_max = (int64_t)get_le64(uncompacted + ROW_BOUNDARY_BYTES + 8);
    state->loss_ms = (int64_t)get_le64(uncompacted + ROW_BOUNDARY_BYTES + 16);
    return boundary_get(first, &state->first) && boundary_get(uncompacted, &state->uncompacted);
}

struct segment_epoch checkpoint_entry_epoch(const struct log_state *state, uint32_t index)
{
    ASSERT(state->has_boundaries && index < state->epoch_count);

    const uint8_t *row = state->epoch_rows + ((size_t)ROW_COUNTED_EPOCH_BYTES * index);
    return (struct segment_epoch){.epoch = (int32_t)get_le32(row),
                                  .offset_start = (int64_t)get_le64(row + 4),
                                  .internal_count = (int64_t)get_le64(row + ROW_EPOCH_BYTES)};
}

static void config_field_get(struct bytes field, struct log_state *state)
{
    struct batch_iter iter = {.rest = field};

    (void)batch_iter_try_next(&iter);
    bool is_extended = iter.rest.count >= EXTENSION_HEADER_BYTES &&
                       memcmp(iter.rest.data, extension_mark, sizeof extension_mark) == 0;
    state->config_batch = field;
    if (is_extended) {
        state->config_batch.count -= iter.rest.count;
        state->versions = bytes_after(iter.rest, EXTENSION_HEADER_BYTES);
    }
}

/* Decode @end, the part of a checkpoint entry from the flags field on; see checkpoint_format.h. */
static bool row_end_get(struct bytes end, struct log_state *state)
{
    bool is_retaining = end.count >= ROW_END_BYTES && (get_le32(end.data) & ROW_FLAG_RETAINING);
    state->is_inline = end.count >= ROW_END_BYTES && (get_le32(end.data) & ROW_FLAG_INLINE);
    bool has_spans = end.count >= ROW_END_BYTES && (get_le32(end.data) & ROW_FLAG_MARKERS);
    size_t spans_position = ROW_END_BYTES + (is_retaining ? ROW_RETAINING_BYTES : 0);
    size_t bytes = spans_position + (has_spans ? ROW_MARKERS_BYTES : 0);
    if (state->is_inline) {
        bytes += ROW_INLINE_BYTES;
    }
    if (end.count < bytes) {
        return false;
    }
    state->has_assignment_epoch = (get_le32(end.data) & ROW_FLAG_ASSIGNMENT) != 0;
    state->assignment_epoch = get_le32(end.data) >> ROW_ASSIGNMENT_SHIFT;
    if (state->is_inline) {
        state->assignment_epoch = get_le32(end.data + bytes - ROW_INLINE_BYTES);
        state->inline_committed = (int64_t)get_le64(end.data + bytes - sizeof(int64_t));
    }
    state->retaining_to = is_retaining ? (int64_t)get_le64(end.data + ROW_END_BYTES) : 0;
    state->retaining_since_ms = is_retaining ? (int64_t)get_le64(end.data + ROW_END_BYTES + 8) : 0;
    if (has_spans) {
        state->purged_marker_span = (int64_t)get_le64(end.data + spans_position);
        state->retaining_marker_span = (int64_t)get_le64(end.data + spans_position + 8);
    }
    size_t peer_acks_bytes = get_le32(end.data + 16);
    size_t left = end.count - bytes;
    size_t cached_bytes = get_le32(end.data + 4);
    if (peer_acks_bytes > left || cached_bytes > left - peer_acks_bytes) {
        return false;
    }
    size_t config_bytes = left - peer_acks_bytes - cached_bytes;
    if ((config_bytes > 0) != ((get_le32(end.data) & ROW_FLAG_CONFIG) != 0)) {
        return false;
    }
    state->is_replicated = (get_le32(end.data) & ROW_FLAG_REPLICATED) != 0;
    state->is_only_copy = (get_le32(end.data) & ROW_FLAG_ONLY_COPY) != 0;
    state->has_relaxed_acks = (get_le32(end.data) & ROW_FLAG_RELAXED) != 0;
    state->purged_to = (int64_t)get_le64(end.data + 8);
    state->previous_log_end = (struct quorum_position){(int32_t)get_le32(end.data + 20),
                                                       (int64_t)get_le64(end.data + 24)};
    state->record_start.value = (int64_t)get_le64(end.data + 32);
    state->internal_count = (int64_t)get_le64(end.data + 40);
    state->peer_acks = (struct bytes){end.data + bytes, peer_acks_bytes};
    config_field_get((struct bytes){state->peer_acks.data + peer_acks_bytes, config_bytes}, state);
    state->cached = (struct bytes){state->config_batch.data + config_bytes, cached_bytes};
    bool is_purge_valid =
        state->purged_marker_span >= 0 && state->purged_to >= state->purged_marker_span;
    bool is_retaining_valid = state->retaining_marker_span >= 0 &&
                              state->retaining_to >= state->retaining_marker_span &&
                              state->retaining_since_ms >= 0;
    return is_purge_valid && is_retaining_valid && state->record_start.value >= 0 &&
           state->internal_count >= 0;
}

/* Return whether the offsets and file positions of the decoded @state are possible. */
static bool are_positions_valid(const struct log_state *state)
{
    if (state->tombstones_end < 0 || state->markers_end < 0) {
        return false;
    }
    if (state->offset_start < 0 || state->offset_start > state->offset_end) {
        return false;
    }
    if (state->segment_base < 0 || state->segment_position < state->tail.count) {
        return false;
    }
    if (state->is_inline) {
        return state->is_replicated && state->offset_end == 0 && state->tail.count == 0;
    }
    return true;
}

enum pyr_err checkpoint_entry_decode(struct bytes body,
                                     size_t *position,
                                     struct log_state *ret_state,
                                     struct pyr_error *reterr)
{
    ASSERT(*position <= body.count);

    const uint8_t *data = body.data + *position;
    size_t left = body.count - *position;
    size_t bytes = left >= ROW_FIXED_BYTES ? get_le32(data) : 0;
    if (bytes < ROW_FIXED_BYTES || bytes > left) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the checkpoint's list of logs is truncated at byte %zu", *position);
    }
    struct log_state state = {0};
    row_fixed_get(data, &state);
    bool has_mark = (get_le32(data + 88) & ROW_HAS_TIER_MARK) != 0;
    bool has_ends = (get_le32(data + 88) & ROW_HAS_KEPT_ENDS) != 0;
    size_t epoch_bytes = history_bytes(&state) + (has_ends ? ROW_KEPT_ENDS_BYTES : 0) +
                         (has_mark ? CONTROL_TIER_BYTES : 0);
    if (epoch_bytes > bytes - ROW_FIXED_BYTES) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "the checkpoint entry at byte %zu is too short for the number of epochs "
                       "that it declares",
                       *position);
    }
    const uint8_t *name = data + ROW_EPOCHS_POSITION + epoch_bytes;
    size_t name_bytes = get_le16(name);
    size_t tail_bytes = 0;
    bool has_tail = ROW_FIXED_BYTES + epoch_bytes + name_bytes <= bytes;
    if (has_tail) {
        tail_bytes = get_le16(name + 2 + name_bytes);
    }
    size_t used = ROW_FIXED_BYTES + epoch_bytes + name_bytes + tail_bytes;
    bool is_valid = has_tail && tail_bytes < BLOCK_BYTES && used <= bytes &&
                    row_end_get((struct bytes){data + used, bytes - used}, &state);
    if (!is_valid || name_bytes == 0 || name_bytes >= LOG_NAME_BYTES_MAX) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "checkpoint entry at byte %zu has an invalid log name or an invalid copy of "
                       "the log's last disk block",
                       *position);
    }
    memcpy(state.name, name + 2, name_bytes);
    state.tail = (struct bytes){name + 2 + name_bytes + 2, tail_bytes};
    if (has_ends) {
        const uint8_t *ends = data + ROW_EPOCHS_POSITION + history_bytes(&state);
        state.tombstones_end = (int64_t)get_le64(ends);
        state.markers_end = (int64_t)get_le64(ends + 8);
    }
    bool is_decoded = history_get(data + ROW_EPOCHS_POSITION, &state) &&
                      (!has_mark || control_get_tier(name - CONTROL_TIER_BYTES, &state.tier_mark));
    if (!is_decoded || !are_positions_valid(&state)) {
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "checkpoint has an invalid offset or file position for log '%s'",
                       state.name);
    }
    *ret_state = state;
    *position += bytes;
    return PYR_OK;
}
