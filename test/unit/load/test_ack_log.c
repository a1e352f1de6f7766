/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of load/ack_log.c: verification must detect every way in which a log can lose or misplace a
 * record.
 */
#include <stdio.h>

#include "lib/case.h"
#include "load/ack_log.h"

/* -- Helpers -- */

static enum pyr_err feed(struct acks *acks, const char *lines, struct pyr_error *reterr)
{
    return acks_parse(acks, bytes_of_text(lines), reterr);
}

static enum acks_verdict check_at(struct acks *acks, uint64_t sequence, int64_t offset)
{
    const struct load_record record = {.run = 1, .stream = 0, .sequence = sequence};
    enum acks_verdict verdict = ACKS_OK;
    int64_t detail = 0;
    CHECK_INT(acks_check(acks, &record, offset, 0, &verdict, &detail), PYR_OK);
    return verdict;
}

/* -- acks_parse -- */

/* A pipe may split the lines anywhere. */
TEST(acks_parse, accepts_split_lines)
{
    struct acks acks = {.rows = nullptr};
    const char *lines = "pyralog-load acks 1\n1 0 0 10 100\n1 0 10 5 110\n1 1 0 2 115\n";

    for (size_t index = 0; lines[index]; index++) {
        struct bytes one = {(const uint8_t *)lines + index, 1};
        CHECK_INT(acks_parse(&acks, one, nullptr), PYR_OK);
    }

    CHECK_INT(acks.acked, 17);
    CHECK_INT(acks.row_count, 2);
    CHECK_INT(acks.rows[0].acked_end, 15);
    CHECK_INT(acks.rows[0].range_count, 1);
    acks_deinit(&acks);
}

/* A kill can leave a partial last line, which is not an error. */
TEST(acks_parse, ignores_a_partial_last_line)
{
    struct acks acks = {.rows = nullptr};

    CHECK_INT(feed(&acks, "1 0 0 10 100\n1 0 10 5 11", nullptr), PYR_OK);

    CHECK_INT(acks.acked, 10);
    acks_deinit(&acks);
}

/* An unrelated file must not be read as an empty log, which would pass verification. */
TEST(acks_parse, rejects_invalid_lines)
{
    static const char *const bad[] = {
        "\n",           "hello\n",       "1 0 0 10\n",           "1 0 0 10 100 1\n",
        "1 0 0 0 1\n",  "-1 0 0 10 1\n", "4294967296 0 0 1 1\n", "1 0 0 99999999999999999999 1\n",
        " 1 0 0 1 1\n", "1  0 0 1 1\n",  "1 0 0 1 1\r\n",
    };
    for (size_t index = 0; index < sizeof bad / sizeof *bad; index++) {
        struct acks acks = {.rows = nullptr};
        struct pyr_error error;
        CHECK_INT(feed(&acks, bad[index], &error), PYR_ERR_CORRUPT);
        CHECK(strncmp(error.message, "line 1: ", 8) == 0);
        acks_deinit(&acks);
    }
}

TEST(acks_parse, rejects_a_sequence_gap)
{
    struct acks acks = {.rows = nullptr};
    struct pyr_error error;

    CHECK_INT(feed(&acks, "1 0 0 10 100\n1 0 11 5 110\n", &error), PYR_ERR_CORRUPT);

    CHECK_TEXT(error.message,
               "line 2: record stream 0 of load run 1: the next acknowledgement has sequence "
               "number 11, expected 10");
    acks_deinit(&acks);
}

/* The hash table must not lose a stream when it grows. */
TEST(acks_parse, keeps_thousands_of_streams_apart)
{
    struct acks acks = {.rows = nullptr};

    enum { STREAMS = 5000 };

    for (uint32_t stream = 0; stream < STREAMS; stream++) {
        const struct ack ack = {.run = stream % 7, .stream = stream, .count = stream + 1};
        CHECK_INT(acks_add(&acks, &ack, nullptr), PYR_OK);
    }

    CHECK_INT(acks.row_count, STREAMS);
    for (uint32_t index = 0; index < STREAMS; index++) {
        CHECK_INT(acks.rows[index].acked_end, acks.rows[index].stream + 1);
    }
    acks_deinit(&acks);
}

/* -- acks_check -- */

/* ACK-1: acknowledged records pass, and so do later ones that were still in flight. */
TEST(acks_check, passes_records_in_sequence_at_their_offsets)
{
    struct acks acks = {.rows = nullptr};
    CHECK_INT(feed(&acks, "1 0 0 2 100\n1 0 2 1 105\n", nullptr), PYR_OK);

    CHECK_INT(check_at(&acks, 0, 100), ACKS_OK);
    CHECK_INT(check_at(&acks, 1, 101), ACKS_OK);
    CHECK_INT(check_at(&acks, 2, 105), ACKS_OK);
    CHECK_INT(check_at(&acks, 3, 106), ACKS_OK);

    CHECK_INT(acks_missing(&acks.rows[0], 0), 0);
    acks_deinit(&acks);
}

/* ACK-1. */
TEST(acks_check, sees_gaps_repetitions_and_wrong_offsets)
{
    struct acks acks = {.rows = nullptr};
    CHECK_INT(feed(&acks, "1 0 0 4 100\n", nullptr), PYR_OK);

    CHECK_INT(check_at(&acks, 0, 100), ACKS_OK);
    CHECK_INT(check_at(&acks, 0, 101), ACKS_REPEATED);
    CHECK_INT(check_at(&acks, 2, 102), ACKS_GAP);
    CHECK_INT(check_at(&acks, 1, 103), ACKS_REPEATED);
    CHECK_INT(check_at(&acks, 3, 104), ACKS_MISPLACED);
    acks_deinit(&acks);
}

/* ACK-1: a log that ends early has lost acknowledged records. */
TEST(acks_missing, counts_unread_records)
{
    struct acks acks = {.rows = nullptr};
    CHECK_INT(feed(&acks, "1 0 0 10 100\n", nullptr), PYR_OK);

    CHECK_INT(acks_missing(&acks.rows[0], 0), 10);
    CHECK_INT(check_at(&acks, 0, 100), ACKS_OK);
    CHECK_INT(acks_missing(&acks.rows[0], 0), 9);
    acks_deinit(&acks);
}

/* Records that were deleted on purpose are not lost. */
TEST(acks_missing, ignores_records_before_the_log_start)
{
    struct acks acks = {.rows = nullptr};
    CHECK_INT(feed(&acks, "1 0 0 10 100\n1 0 10 10 200\n", nullptr), PYR_OK);

    CHECK_INT(acks_missing(&acks.rows[0], 104), 16);
    CHECK_INT(acks_missing(&acks.rows[0], 205), 5);
    CHECK_INT(acks_missing(&acks.rows[0], 300), 0);
    acks_deinit(&acks);
}
