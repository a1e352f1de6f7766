/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests partition/state/config_history.c in isolation.
 */
#include "io/io.h"
#include "io/testing.h"
#include "lib/io_case.h"
#include "partition/state/config_history.h"

static struct io *io;

static void begin(struct config_history *membership)
{
    io = case_io();
    config_history_init(membership, io);
    assert_int_equal(config_history_start(membership, nullptr, 0, 0), PYR_OK);
    membership->is_known = true;
}

static void end(struct config_history *membership)
{
    config_history_deinit(membership);
    CHECK_INT(io_testing_allocations_live(io), 0);
    io_destroy(io);
}

/* Return a configuration with consecutive node ids, starting at @first. */
static struct quorum_config config_of(int32_t first, int32_t voters, int32_t learners)
{
    struct quorum_config config = {
        .rules = {.voter_count = voters, .write_quorum = voters, .read_quorum = 1},
        .learner_count = learners};
    for (int32_t index = 0; index < voters + learners; index++) {
        const struct replica_id member = {.node = {first + index},
                                          .storage = {{(uint8_t)(first + index), 0xee}}};
        if (index < voters) {
            config.voters[index] = member;
        } else {
            config.learners[index - voters] = member;
        }
    }
    return config;
}

/* Append a configuration whose voters start at node @first. */
static void append(struct config_history *membership, int32_t first)
{
    const struct config_history_row row = {.config = config_of(first, 3, 0)};
    uint8_t text[CONTROL_CONFIG_BYTES_MAX];
    uint8_t memory[CONTROL_CONFIG_BATCH_BYTES_MAX];
    const struct control control = {
        .type = CONTROL_CONFIG,
        .as.config = {text, config_history_write(&row, (struct bytes_mut){text, sizeof text})}};
    struct bytes_mut batch = control_build((struct bytes_mut){memory, sizeof memory}, &control, 1);
    struct bytes whole = {batch.data, batch.count};
    struct batch_header header;
    batch_set_offset_and_epoch(batch, membership->offset_end, 1025);
    assert_int_equal(batch_header_read(whole, &header, nullptr), PYR_OK);
    assert_int_equal(batch_verify(whole, &header, nullptr), PYR_OK);
    assert_int_equal(config_history_append(membership, whole, &header), PYR_OK);
}

static int32_t newest(const struct config_history *membership)
{
    const struct config_history_row *row = config_history_newest(membership);
    return row ? row->config.voters[0].node.value : 0;
}

/* Round-trips the largest joint configuration, and checks a small one against golden bytes. */
TEST(membership, round_trips)
{
    const struct config_history_row rows[] = {
        {.is_joint = true, .config = config_of(1, 9, 0), .next = config_of(5, 9, 9)},
        {.config = config_of(7, 1, 1)}};
    static const uint8_t golden[] = {
        1, 1, 1, 1,    0, 1,                                      /* N, W, R, flags, learners */
        0, 7, 7, 0xee, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,  /* The voter. */
        0, 8, 8, 0xee, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0}; /* The learner. */
    uint8_t text[CONTROL_CONFIG_BYTES_MAX];
    struct config_history_row read;

    for (size_t row = 0; row < 2; row++) {
        size_t bytes = config_history_write(&rows[row], (struct bytes_mut){text, sizeof text});
        read = (struct config_history_row){0};
        CHECK(config_history_read((struct bytes){text, bytes}, &read));
        CHECK_BYTES(&read.config, &rows[row].config, sizeof read.config);
        CHECK_BYTES(&read.next, &rows[row].next, sizeof read.next);
        CHECK(!config_history_read((struct bytes){text, bytes - 1}, &read));
        CHECK(!config_history_read((struct bytes){text, bytes + 1}, &read));
    }

    CHECK_BYTES(text, golden, sizeof golden);
    text[2] = 2; /* W of 2 with one voter (MBS-2). */
    CHECK(!config_history_read((struct bytes){text, sizeof golden}, &read));
}

/* The counts index arrays of a fixed size, and the text is long enough for any of them. */
TEST(membership, rejects_counts_and_flags_that_are_out_of_range)
{
    static const struct {
        size_t position;
        uint8_t value;
    } rows[] = {{0, 0},
                {0, QUORUM_CONFIGURATIONS_MAX + 1},
                {1, QUORUM_VOTERS_MAX + 1},
                {4, 2},
                {5, QUORUM_LEARNERS_MAX + 1}};
    const struct config_history_row joint = {.is_joint = true,
                                             .config = config_of(1, 9, 0),
                                             .next = config_of(5, 9, 9)};
    uint8_t text[CONTROL_CONFIG_BYTES_MAX];
    struct config_history_row read;

    for (size_t row = 0; row < COUNT_OF(rows); row++) {
        size_t bytes = config_history_write(&joint, (struct bytes_mut){text, sizeof text});
        text[rows[row].position] = rows[row].value;
        CHECK(!config_history_read((struct bytes){text, bytes}, &read));
    }
    CHECK(!config_history_read((struct bytes){0}, &read));
    CHECK(!config_history_read((struct bytes){text, 3}, &read));
}

TEST(membership, rejects_a_batch_with_an_invalid_configuration)
{
    static const uint8_t no_voters[] = {1, 0, 0, 0, 0, 0};
    const struct control control = {.type = CONTROL_CONFIG,
                                    .as.config = {no_voters, sizeof no_voters}};
    uint8_t memory[CONTROL_CONFIG_BATCH_BYTES_MAX];
    const struct bytes batch = {
        memory, control_build((struct bytes_mut){memory, sizeof memory}, &control, 1).count};
    const struct batch_header header = batch_header_of(batch);
    struct config_history_row read;

    CHECK(!config_history_read_batch(batch, &header, &read));
}

/* MBS-1: truncation restores earlier configurations, and rows before the committed one are
 * dropped. */
TEST(membership, follows_appends_and_truncations)
{
    struct config_history membership;
    begin(&membership);

    for (int32_t first = 1; first <= 5; first++) {
        append(&membership, first);
    }

    config_history_truncate(&membership, 6);
    CHECK_INT(newest(&membership), 5);
    CHECK_INT(membership.offset_end, 5);
    config_history_truncate(&membership, 3);
    CHECK_INT(newest(&membership), 3);
    append(&membership, 9);
    CHECK_INT(newest(&membership), 9);
    config_history_commit(&membership, 3);
    CHECK_INT(membership.count, 2);
    CHECK_INT(config_history_at(&membership, 3)->config.voters[0].node.value, 3);
    config_history_truncate(&membership, 3);
    CHECK_INT(newest(&membership), 3);
    end(&membership);
}

/* The log then falls back to its initial configuration. */
TEST(membership, is_empty_after_truncating_everything)
{
    struct config_history membership;
    begin(&membership);
    uint64_t changes = membership.changes;
    append(&membership, 1);

    config_history_truncate(&membership, 0);

    CHECK_INT(newest(&membership), 0);
    CHECK_INT(membership.changes, changes + 2);
    end(&membership);
}
