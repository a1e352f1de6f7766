/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partition/state/state.c and partition/state/snapshot_format.c.
 *
 * The model log is an array of real batches. After appends, commits and truncations, the state is
 * compared with a full replay of that array.
 */
#include "base/checksum.h"
#include "base/endian.h"
#include "base/prng.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "partition/state/config_history.h"
#include "partition/state/state.h"
#include "record/control.h"

enum { BATCHES_MAX = 260, BATCH_SPACE = 192, EPOCHS_MAX = BATCHES_MAX, PRODUCERS = 40 };

static const struct log_id log_id = {.value = {7, 7}};

/* The model log. */
struct model {
    uint8_t batches[BATCHES_MAX][BATCH_SPACE];
    size_t bytes[BATCHES_MAX];
    int64_t ends[BATCHES_MAX];
    int count;
    int64_t committed;
    int32_t sequences[PRODUCERS];
    int64_t stamp_ms;
    int64_t transactional_count; /* The producers with lower ids use transactions. */
    struct epoch_row rows[EPOCHS_MAX];
    struct epoch_table epochs;
};

static struct io *io;
static struct model model;

static void model_begin(void)
{
    io = case_io();
    model = (struct model){.stamp_ms = 1000};
    model.epochs = (struct epoch_table){.rows = model.rows, .count_max = EPOCHS_MAX};
}

static void model_end(void)
{
    CHECK_INT(io_testing_allocations_live(io), 0);
    io_destroy(io);
}

static struct batch_header header_at(int index)
{
    struct batch_header header;
    struct bytes batch = {model.batches[index], model.bytes[index]};
    assert_int_equal(batch_header_read(batch, &header, nullptr), PYR_OK);
    return header;
}

static void apply_batch(struct partition_state *state, int index)
{
    struct batch_header header = header_at(index);
    partition_state_append(state, (struct bytes){model.batches[index], model.bytes[index]},
                           &header);
}

/* Append the sealed @batch in @epoch, and apply it to @state unless that is NULL. */
static void model_put(struct partition_state *state, struct bytes_mut batch, int32_t epoch)
{
    int index = model.count++;
    assert_true(index < BATCHES_MAX);
    batch_set_offset_and_epoch(batch, model.epochs.offset_end, epoch);
    model.bytes[index] = batch.count;
    struct batch_header header = header_at(index);
    model.ends[index] = batch_offset_end(&header);
    epochs_append(&model.epochs, epoch, model.ends[index]);
    if (state) {
        apply_batch(state, index);
    }
}

static struct bytes_mut next_space(void)
{
    return (struct bytes_mut){model.batches[model.count], BATCH_SPACE};
}

/* Append @count records with the next sequence numbers of producer @id, which may be
 * PRODUCER_NO_ID. */
static void put_records(struct partition_state *state, int64_t id, int32_t count, int32_t epoch)
{
    struct builder builder;
    struct batch_identity stamp = BATCH_IDENTITY_NONE;
    builder_init(&builder, next_space());
    for (int32_t record = 0; record < count; record++) {
        const struct record one = {.timestamp = 5, .value = bytes_of_text("v")};
        assert_int_equal(builder_add(&builder, &one, nullptr), PYR_OK);
    }
    if (id != PRODUCER_NO_ID) {
        stamp.producer_id = id;
        stamp.producer_epoch = 1;
        stamp.is_transactional = id < model.transactional_count;
        stamp.base_sequence = model.sequences[id];
        model.sequences[id] += count;
    }
    model_put(state, builder_seal(&builder, &stamp), epoch);
}

static void put_control(struct partition_state *state, const struct control *control, int32_t epoch)
{
    model_put(state, control_build(next_space(), control, 5), epoch);
}

static void put_random(struct partition_state *state, struct prng *prng, int32_t epoch)
{
    int64_t id = (int64_t)prng_below(prng, PRODUCERS);
    uint64_t draw = prng_below(prng, 10);
    struct control control = {.type = CONTROL_CLOCK};
    if (id < model.transactional_count && draw >= 4) {
        const struct marker marker = {.producer_id = id,
                                      .producer_epoch = draw == 4 ? 2 : 1,
                                      .coordinator_epoch = epoch,
                                      .number = model.count};
        model_put(state, marker_build(next_space(), &marker, 5), epoch);
    } else if (draw < 4) {
        put_records(state, id, 1 + (int32_t)prng_below(prng, 3), epoch);
    } else if (draw < 6) {
        put_records(state, PRODUCER_NO_ID, 2, epoch);
    } else if (draw == 6) {
        model.stamp_ms += (int64_t)prng_below(prng, 5000);
        control.as.clock_ms = model.stamp_ms;
        put_control(state, &control, epoch);
    } else if (draw == 7) {
        control.type = CONTROL_TOKEN;
        control.as.token = (int64_t)prng_below(prng, 50);
        put_control(state, &control, epoch);
    } else if (draw == 8) {
        control.type = CONTROL_REJECTION;
        control.as.rejection =
            (struct control_rejection){id, 1, model.sequences[id], 2, CONTROL_REASON_END};
        model.sequences[id] += 2;
        put_control(state, &control, epoch);
    } else {
        control.type = CONTROL_ACCOUNT;
        control.as.account = prng_below(prng, 4) << 62;
        put_control(state, &control, epoch);
    }
}

static void model_commit(struct partition_state *state, int64_t offset)
{
    model.committed = offset;
    partition_state_commit(state, offset);
}

/* Truncate the log to its first @count batches. */
static void model_truncate(struct partition_state *state, int count)
{
    model.count = count;
    int64_t end = count > 0 ? model.ends[count - 1] : 0;
    epochs_truncate(&model.epochs, end);
    partition_state_truncate(state, end);
}

/* Return how many batches end at or below @offset. */
static int batches_below(int64_t offset)
{
    int count = 0;
    while (count < model.count && model.ends[count] <= offset) {
        count++;
    }
    return count;
}

/* Build @plain by applying the first @count batches. */
static void replay(struct partition_state *plain, int count)
{
    partition_state_init(plain, io);
    partition_state_start(plain, 0, INT64_MAX);
    for (int index = 0; index < count; index++) {
        apply_batch(plain, index);
    }
}

static void check_plain(const struct partition_state *state, int count)
{
    struct partition_state plain;
    replay(&plain, count);
    CHECK(state->is_known);
    CHECK(partition_state_equal(state, &plain));
    partition_state_clear(&plain);
}

static uint8_t *encode(const struct partition_state *state, size_t *ret_count)
{
    return partition_state_encode(state, &log_id, &model.epochs, (struct snapshot_options){0},
                                  ret_count);
}

/* Check that a snapshot equals a replay of the committed batches (FOL-3), and that applying the
 * rest gives the full state. */
static void check_snapshot(const struct partition_state *state)
{
    struct partition_state other;
    size_t count = 0;
    uint8_t *data = encode(state, &count);
    assert_non_null(data);
    partition_state_init(&other, io);
    enum pyr_err err = partition_state_decode(&other, (struct bytes){data, count}, &log_id,
                                              &model.epochs, model.committed);
    CHECK_INT(err, PYR_OK);
    io_free(io, data);
    int below = batches_below(model.committed);
    CHECK_INT(other.conditions.offset_end, below > 0 ? model.ends[below - 1] : 0);
    check_plain(&other, below);
    for (int index = below; index < model.count; index++) {
        apply_batch(&other, index);
    }
    check_plain(&other, model.count);
    partition_state_clear(&other);
}

/* Check the oldest transaction without a committed marker, and the count of internal entries. */
static void check_stable(const struct partition_state *state)
{
    bool has_marker[PRODUCERS] = {false};
    int64_t oldest = -1;
    int64_t internal_count = 0;
    for (int index = model.count - 1; index >= 0; index--) {
        const struct batch_header header = header_at(index);
        internal_count += batch_internal_count(model.batches[index]);
        if (batch_is_transactional(&header) && header.base_offset < model.committed) {
            has_marker[header.producer_id] |= batch_is_control(&header);
            oldest = has_marker[header.producer_id] ? oldest : header.base_offset;
        }
    }
    const struct producer_txns *txns = producers_committed_txns(&state->producers);
    CHECK_INT(txns->open_count > 0 ? txns->oldest.raw : -1, oldest);
    CHECK_INT(state->conditions.internal_count, internal_count);
}

static void random_step(struct partition_state *state, struct prng *prng, int32_t epoch)
{
    uint64_t draw = prng_below(prng, 40);
    int64_t place = prng_between(prng, batches_below(model.committed), model.count);
    if (draw == 0) {
        model_truncate(state, (int)place);
    } else if (draw == 1) {
        model_commit(state, place > 0 ? model.ends[place - 1] : 0);
    } else {
        put_random(state, prng, epoch);
    }
}

static void walk(uint64_t seed)
{
    struct prng prng = prng_of(case_seed(seed), 1);
    struct partition_state state;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    model.transactional_count = (int64_t)(seed % 4) * 8;
    for (int step = 0; model.count < BATCHES_MAX - 1; step++) {
        random_step(&state, &prng, 1025 * (1 + step / 20));
        if (step % 7 == 0) {
            check_plain(&state, model.count);
            check_snapshot(&state);
            check_stable(&state);
        }
    }
    check_plain(&state, model.count);
    partition_state_clear(&state);
    model_end();
}

/* FOL-1: random appends, commits and truncations. */
TEST(state, matches_a_full_replay)
{
    for (uint64_t seed = 1; seed <= 40; seed++) {
        walk(seed);
    }
}

/* Also checks that large undo arrays are freed once everything is committed. */
TEST(state, allocates_no_rows_without_producers)
{
    struct partition_state state;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    put_records(&state, PRODUCER_NO_ID, 3, 1025);
    model_commit(&state, 3);

    CHECK_INT(state.producers.table.cell_count, 0);
    CHECK_INT(state.conditions.undo_count_max, STATE_UNDOS_FIRST);
    CHECK(io_testing_allocations_live(io) <= 2);
    put_records(&state, 1, 3, 1025);
    while (state.conditions.undo_count_max <= STATE_UNDOS_KEPT && model.count < BATCHES_MAX) {
        put_records(&state, 1, 1, 1025);
    }
    CHECK(state.conditions.undo_count_max > STATE_UNDOS_KEPT);
    model_commit(&state, model.epochs.offset_end);
    CHECK_INT(state.conditions.undo_count_max, 0);
    check_plain(&state, model.count);
    partition_state_clear(&state);
    model_end();
}

TEST(state, becomes_unknown_when_out_of_memory)
{
    struct partition_state state;
    for (uint64_t nth = 1; nth <= 4; nth++) { /* Two undo arrays, the list of pages and a page. */
        model_begin();
        partition_state_init(&state, io);
        partition_state_start(&state, 0, 0);
        put_records(&state, 1, 1, 1025);
        check_plain(&state, 1);

        partition_state_start(&state, 0, 0);
        io_testing_fail_allocation(io, nth);
        apply_batch(&state, 0);
        CHECK(!state.is_known);
        io_testing_fail_allocation(io, 0);
        apply_batch(&state, 0);
        partition_state_commit(&state, 1);
        partition_state_truncate(&state, 1);
        CHECK(!state.is_known);
        partition_state_clear(&state);
        model_end();
    }
}

static const struct config_history_row one_voter = {
    .offset_end = 1,
    .config = {.rules = {.voter_count = 1, .write_quorum = 1, .read_quorum = 1},
               .voters[0] = {.node = {1}, .storage = {{1}}}}};

/* The rebuild must start over, or it would end with an outdated configuration. */
TEST(state, becomes_unknown_if_a_rebuild_cannot_keep_a_configuration)
{
    uint8_t text[CONTROL_CONFIG_BYTES_MAX];
    uint8_t memory[CONTROL_CONFIG_BATCH_BYTES_MAX];
    const struct control control = {
        .type = CONTROL_CONFIG,
        .as.config = {text,
                      config_history_write(&one_voter, (struct bytes_mut){text, sizeof text})}};
    const struct bytes_mut built =
        control_build((struct bytes_mut){memory, sizeof memory}, &control, 1);
    const struct bytes batch = {built.data, built.count};
    struct config_history membership;
    struct partition_state state;
    batch_set_offset_and_epoch(built, 0, 1025);
    const struct batch_header header = batch_header_of(batch);
    model_begin();
    config_history_init(&membership, io);
    partition_state_init(&state, io);
    state.membership = &membership;
    partition_state_start(&state, 0, 0);

    io_testing_fail_allocation(io, 1);
    partition_state_append(&state, batch, &header);

    CHECK(!state.is_known);
    CHECK(!config_history_newest(&membership));
    config_history_deinit(&membership);
    model_end();
}

/* A state loaded from a snapshot has no undo records below it. */
TEST(state, becomes_unknown_after_a_deep_truncation)
{
    struct partition_state state;
    struct partition_state other;
    model_begin();
    partition_state_init(&state, io);
    partition_state_init(&other, io);
    partition_state_start(&state, 0, 0);
    put_records(&state, 1, 1, 1025);
    put_records(&state, 1, 1, 1025);
    model_commit(&state, 2);
    size_t count = 0;
    uint8_t *data = encode(&state, &count);
    struct bytes snapshot = {data, count};

    /* The snapshot's offset is committed, but this replica does not know that yet. */
    CHECK_INT(partition_state_decode(&other, snapshot, &log_id, &model.epochs, 0), PYR_OK);
    partition_state_truncate(&other, 1);
    CHECK(!other.is_known);
    partition_state_clear(&state);
    io_free(io, data);
    model_end();
}

TEST(state, becomes_unknown_after_a_truncation_of_committed_batches)
{
    struct partition_state state;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    put_records(&state, 1, 1, 1025);
    model_commit(&state, 1);

    partition_state_truncate(&state, 0);

    CHECK(!state.is_known);
    model_end();
}

TEST(state, can_undo_only_a_limited_number_of_batches)
{
    for (int64_t id = PRODUCER_NO_ID; id <= 0; id++) {
        struct partition_state state;
        size_t count = 0;
        model_begin();
        partition_state_init(&state, io);
        partition_state_start(&state, 0, 0);
        put_records(&state, id, 1, 1025);
        struct batch_header header = header_at(0);
        for (header.base_offset = 1; header.base_offset <= STATE_UNDOS_MAX; header.base_offset++) {
            partition_state_append(&state, (struct bytes){model.batches[0], model.bytes[0]},
                                   &header);
        }

        CHECK(!encode(&state, &count)); /* FOL-3 */
        partition_state_truncate(&state, 1);
        CHECK(state.is_known);
        partition_state_truncate(&state, 0);
        CHECK(!state.is_known);
        model_end();
    }
}

/* Replication does not validate what the leader has written. */
TEST(state, ignores_the_producer_of_a_batch_without_a_producer_epoch)
{
    struct partition_state state;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    put_records(nullptr, 1, 1, 1025);
    model_put(nullptr, marker_build(next_space(), &(struct marker){.producer_id = 1}, 5), 1025);

    for (int index = 0; index < model.count; index++) {
        struct batch_header header = header_at(index);
        header.producer_epoch = -1;
        partition_state_append(&state, (struct bytes){model.batches[index], model.bytes[index]},
                               &header);
    }

    CHECK_INT(state.conditions.offset_end, 2);
    CHECK_INT(state.producers.table.producer_count, 0);
    partition_state_clear(&state);
    model_end();
}

TEST(state, notes_a_gap_only_if_it_skips_records)
{
    struct partition_state state;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 10);

    partition_state_skip(&state, 3, 3);
    CHECK_INT(state.producers.gap_end, 0);
    partition_state_skip(&state, 5, 4);
    CHECK_INT(state.producers.gap_end, 5);
    model_end();
}

/* The randomized tests and the simulator rely on partition_state_equal() to notice a difference. */
TEST(state, differs_if_a_compared_field_differs)
{
    const struct partition_state original = {.is_known = true};
    struct partition_state changed = original;
    int64_t *const fields[] = {
        &changed.producers.header.offset_end, &changed.tier.committed.end,
        &changed.conditions.offset_end,       &changed.conditions.last_data_offset,
        &changed.conditions.internal_count,   &changed.conditions.token};

    for (size_t index = 0; index < COUNT_OF(fields); index++) {
        *fields[index] = 1;
        CHECK(!partition_state_equal(&original, &changed));
        *fields[index] = 0;
        CHECK(partition_state_equal(&original, &changed));
    }
}

TEST(state, has_no_snapshot_without_memory_or_the_history_of_its_producers)
{
    struct partition_state state;
    size_t count = 0;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    put_records(&state, 1, 1, 1025);

    io_testing_fail_allocation(io, 1);
    CHECK(!encode(&state, &count));
    state.producers.undo_start = 1;
    CHECK(!encode(&state, &count));
    partition_state_clear(&state);
    model_end();
}

/* FOL-2: the log must contain the snapshot's epoch and offset. */
TEST(state, rejects_a_snapshot_that_does_not_match_the_log)
{
    struct partition_state state;
    struct partition_state other;
    struct log_id foreign = {.value = {8}};
    model_begin();
    partition_state_init(&state, io);
    partition_state_init(&other, io);
    partition_state_start(&state, 0, 0);
    for (int batch = 0; batch < 4; batch++) {
        put_records(&state, 1, 1, 1025);
    }
    model_commit(&state, 4);
    size_t count = 0;
    uint8_t *data = encode(&state, &count);
    struct bytes snapshot = {data, count};
    CHECK_INT(partition_state_decode(&other, snapshot, &foreign, &model.epochs, 0),
              PYR_ERR_FOREIGN);
    CHECK(!other.is_known);

    epochs_truncate(&model.epochs, 3); /* The log is too short. */
    CHECK_INT(partition_state_decode(&other, snapshot, &log_id, &model.epochs, 0),
              PYR_ERR_OUT_OF_RANGE);
    epochs_append(&model.epochs, 2050, 7); /* The log has another epoch there. */
    CHECK_INT(partition_state_decode(&other, snapshot, &log_id, &model.epochs, 0),
              PYR_ERR_OUT_OF_RANGE);
    CHECK(!other.is_known);
    partition_state_clear(&state);
    io_free(io, data);
    model_end();
}

/* The commit offset may be unable to advance until a peer has got the snapshot. */
TEST(state, passes_on_a_snapshot_that_is_ahead_of_the_commit_offset)
{
    const struct snapshot_options for_peer = {.is_for_peer = true};
    struct partition_state state;
    size_t count = 0;
    size_t sent_count = 0;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    for (int batch = 0; batch < 4; batch++) {
        put_records(&state, 1, 1, 1025);
    }
    model_commit(&state, 3);
    uint8_t *data = encode(&state, &count);
    const struct bytes snapshot = {data, count};
    CHECK_INT(partition_state_decode(&state, snapshot, &log_id, &model.epochs, 1), PYR_OK);

    uint8_t *sent = partition_state_encode(&state, &log_id, &model.epochs, for_peer, &sent_count);

    CHECK(sent && bytes_equal((struct bytes){sent, sent_count}, snapshot));
    partition_state_clear(&state);
    io_free(io, sent);
    io_free(io, data);
    model_end();
}

TEST(state, rejects_a_damaged_snapshot)
{
    struct partition_state state;
    struct partition_state other;
    model_begin();
    partition_state_init(&state, io);
    partition_state_init(&other, io);
    partition_state_start(&state, 0, 0);
    put_records(&state, 1, 2, 1025);
    put_records(&state, 2, 2, 1025);
    model_commit(&state, 4);
    size_t count = 0;
    uint8_t *data = encode(&state, &count);
    for (size_t at = 0; at < count; at++) {
        data[at] ^= 0x10;
        CHECK(partition_state_decode(&other, (struct bytes){data, count}, &log_id, &model.epochs,
                                     0) != PYR_OK);
        data[at] ^= 0x10;
        CHECK(partition_state_decode(&other, (struct bytes){data, at}, &log_id, &model.epochs, 0) !=
              PYR_OK);
        CHECK(!other.is_known);
    }
    for (uint64_t nth = 1; nth <= 2; nth++) {
        io_testing_fail_allocation(io, nth);
        CHECK_INT(
            partition_state_decode(&other, (struct bytes){data, count}, &log_id, &model.epochs, 0),
            PYR_ERR_NO_MEMORY);
    }
    CHECK_INT(
        partition_state_decode(&other, (struct bytes){data, count}, &log_id, &model.epochs, 0),
        PYR_OK);
    partition_state_clear(&other);
    partition_state_clear(&state);
    io_free(io, data);
    model_end();
}

/* FOL-3: only a peer gets a snapshot that reflects an uncommitted expiry record. */
TEST(state, cannot_undo_an_expiry_record)
{
    const struct control expiry = {.type = CONTROL_EXPIRY, .as.expiry = {7, 1}};
    struct partition_state state;
    size_t count = 0;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    put_records(&state, 1, 1, 1025);
    model_commit(&state, 1);
    put_control(&state, &expiry, 1025);

    CHECK(!encode(&state, &count));
    uint8_t *data = partition_state_encode(&state, &log_id, &model.epochs,
                                           (struct snapshot_options){.is_for_peer = true}, &count);
    partition_state_truncate(&state, 1);
    CHECK(!state.is_known);
    CHECK_INT(
        partition_state_decode(&state, (struct bytes){data, count}, &log_id, &model.epochs, 1),
        PYR_OK);
    CHECK_INT(state.producers.header.evicted.id, 1); /* PRD-5 */
    io_free(io, data);
    partition_state_clear(&state);
    model_end();
}

/* A peer supplies snapshots too, so a valid checksum is not enough. */
TEST(state, rejects_a_snapshot_with_an_impossible_field)
{
    static const struct {
        size_t position;
        int64_t value;
    } rows[] = {
        {48, 42},            /* A valid token. */
        {24, -1},            /* The offset. */
        {24, 3},             /* The offset, below the producers' end. */
        {40, -1},   {40, 5}, /* The end of the data. */
        {48, -2},            /* The token. */
        {56, -1},   {56, 5}, /* The log start. */
        {64, -1},   {64, 5}, /* Its record offset. */
        {72, -1},   {72, 5}, /* The number of internal entries. */
        {32, 1025},          /* The epoch, and no producer state. */
        {4, 2},              /* An older version. */
    };
    struct partition_state state;
    size_t count = 0;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    put_records(&state, 1, 4, 1025);
    model_commit(&state, 4);
    uint8_t *data = encode(&state, &count);
    put_le64(data + 40, 0);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        uint8_t *field = data + rows[row].position;
        const uint64_t original = get_le64(field);
        put_le64(field, (uint64_t)rows[row].value);
        put_le32(data + count - 4, checksum_crc32c(0, (struct bytes){data, count - 4}));
        CHECK_INT(
            partition_state_decode(&state, (struct bytes){data, count}, &log_id, &model.epochs, 4),
            row == 0 ? PYR_OK : PYR_ERR_CORRUPT);
        put_le64(field, original);
    }
    io_free(io, data);
    model_end();
}

/* The formats must never change; see docs/reference/formats/snapshot.md. */
TEST(state, encodes_the_golden_bytes)
{
    static const uint64_t golden[] = {
        0x3444c4650, /* "PFLD", version 3, no configuration. */
        0x0707,
        0, /* Log id. */
        4,
        1025 | 80ULL << 32, /* Offset, epoch, size of the producer state. */
        2,
        42, /* End of the data, fencing token. */
        1,
        1,
        2, /* Log start (raw and record offset), internal entries. */
        4 | 1ULL << 32,
        2, /* Producer state: version, one row, end offset. */
        UINT64_MAX,
        0, /* No clock. */
        UINT64_MAX,
        0,
        0, /* No eviction. */
        1, /* The log's account. */
    };
    /* No transactions, and then the producer and its batch as varints. */
    static const uint8_t rows[] = {0, 0, 0, 0, 18, 0, 2, 2, 2, 0, 0, 4, 0, 0, 4, 0};
    struct partition_state state;
    const struct control token = {.type = CONTROL_TOKEN, .as.token = 42};
    const struct control start = {.type = CONTROL_START, .as.start = 1, .record_start = {1}};
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    put_records(&state, 9, 2, 1025);
    put_control(&state, &token, 1025);
    put_control(&state, &start, 1025);
    model_commit(&state, 4);
    size_t count = 0;
    uint8_t *data = encode(&state, &count);

    CHECK_INT(count, sizeof golden + sizeof rows + 4);
    for (size_t index = 0; index < sizeof golden / 8; index++) {
        CHECK(get_le64(data + 8 * index) == golden[index]);
    }
    CHECK_BYTES(data + sizeof golden, rows, sizeof rows);
    io_free(io, data);
    partition_state_clear(&state);
    model_end();
}

static void put_mark(struct partition_state *state, int64_t end)
{
    const struct control mark = {.type = CONTROL_TIER, .as.tier = {1, {2, 3, 4}, 5, end, -1, 6}};
    put_control(state, &mark, 1025);
}

TEST(state, saves_only_the_committed_tier_mark)
{
    static const uint8_t golden[CONTROL_TIER_BYTES] = {
        [3] = 1, [7] = 2, [11] = 3, [15] = 4, [23] = 5, [31] = 10, 255,     255,
        255,     255,     255,      255,      255,      255,       [47] = 6};
    struct partition_state state;
    struct partition_state loaded;
    size_t count = 0;
    model_begin();
    partition_state_init(&state, io);
    partition_state_init(&loaded, io);
    partition_state_start(&state, 0, 0);
    put_mark(&state, 10);
    CHECK_INT(state.tier.committed.phase, 0);
    model_commit(&state, 1);
    put_mark(&state, 20);

    uint8_t *data = encode(&state, &count);
    CHECK_BYTES(data + count - 4 - sizeof golden, golden, sizeof golden);
    CHECK_INT(
        partition_state_decode(&loaded, (struct bytes){data, count}, &log_id, &model.epochs, 1),
        PYR_OK);
    CHECK_INT(loaded.tier.committed.end, 10);
    partition_state_truncate(&state, 1);
    CHECK(partition_state_equal(&state, &loaded));
    io_free(io, data);
    partition_state_clear(&state);
    partition_state_clear(&loaded);
    model_end();
}

TEST(state, takes_a_second_tier_mark_as_proof_that_the_first_is_committed)
{
    struct partition_state state;
    size_t count = 0;
    model_begin();
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 0);
    put_mark(&state, 10);
    put_mark(&state, 20);

    CHECK_INT(state.tier.committed.end, 10);
    CHECK(!encode(&state, &count)); /* FOL-3 */
    partition_state_truncate(&state, 0);
    CHECK(!state.is_known);
    model_end();
}

/* Where the last sections of the snapshot below start, counted from its end. */
enum { CONFIG_BYTES = 8 + 24, CONFIG_BACK = 4 + CONFIG_BYTES, TIER_BACK = CONFIG_BACK + 48 };

/* Return a snapshot at offset 1, with a tier mark and a configuration. */
static struct bytes_mut encode_all_sections(void)
{
    struct config_history membership;
    struct partition_state state;
    struct bytes_mut snapshot = {0};
    config_history_init(&membership, io);
    CHECK_INT(config_history_start(&membership, &one_voter, 1, 1), PYR_OK);
    partition_state_init(&state, io);
    partition_state_start(&state, 0, 1);
    put_mark(&state, 10);
    state.membership = &membership;

    snapshot.data = encode(&state, &snapshot.count);
    partition_state_clear(&state);
    config_history_deinit(&membership);
    return snapshot;
}

/* Give @snapshot a valid checksum and decode it, with @membership if that is not NULL. */
static enum pyr_err seal_and_decode(struct bytes_mut snapshot, struct config_history *membership)
{
    const size_t checked = snapshot.count - 4;
    struct partition_state state = {.io = io, .membership = membership};
    put_le32(snapshot.data + checked, checksum_crc32c(0, (struct bytes){snapshot.data, checked}));

    enum pyr_err err = partition_state_decode(&state, (struct bytes){snapshot.data, snapshot.count},
                                              &log_id, &model.epochs, 1);
    CHECK_INT(state.is_known, err == PYR_OK);
    partition_state_clear(&state);
    return err;
}

TEST(state, rejects_a_snapshot_with_an_impossible_configuration_or_tier_mark)
{
    static const struct {
        size_t back;
        uint8_t value;
        enum pyr_err inspected;
    } rows[] = {
        {CONFIG_BACK, 0, PYR_ERR_CORRUPT},     /* The configuration's offset. */
        {CONFIG_BACK, 2, PYR_ERR_CORRUPT},     /* The same, past the snapshot. */
        {CONFIG_BACK - 8, 0, PYR_ERR_CORRUPT}, /* The number of configurations. */
        {TIER_BACK - 3, 0, PYR_OK},            /* The phase of the tier mark. */
    };
    struct config_history membership;
    struct snapshot_info info;
    model_begin();
    config_history_init(&membership, io);
    struct bytes_mut snapshot = encode_all_sections();
    CHECK_INT(seal_and_decode(snapshot, nullptr), PYR_OK);
    io_testing_fail_allocation(io, 1);
    CHECK_INT(seal_and_decode(snapshot, &membership), PYR_ERR_NO_MEMORY);
    CHECK_INT(seal_and_decode(snapshot, &membership), PYR_OK);

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        uint8_t *byte = snapshot.data + snapshot.count - rows[row].back;
        *byte = rows[row].value;
        CHECK_INT(seal_and_decode(snapshot, &membership), PYR_ERR_CORRUPT);
        CHECK_INT(
            partition_state_inspect((struct bytes){snapshot.data, snapshot.count}, &log_id, &info),
            rows[row].inspected);
        *byte = 1;
    }
    put_le16(snapshot.data + 6, 4); /* The configuration ends within its offset. */
    snapshot.count -= CONFIG_BYTES - 4;
    CHECK_INT(seal_and_decode(snapshot, &membership), PYR_ERR_CORRUPT);
    config_history_deinit(&membership);
    io_free(io, snapshot.data);
    model_end();
}
