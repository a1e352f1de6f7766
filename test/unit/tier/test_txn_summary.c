/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests tier/txn_summary.c.
 */
#include "lib/case.h"
#include "record/marker.h"
#include "tier/txn_summary.h"

static const struct log_id named_log = {{1}};

static void add_records(struct tier_txn_summary *summary, int64_t offset)
{
    const struct batch_header header = {.attributes = BATCH_ATTRIBUTE_TRANSACTIONAL};
    tier_summary_add(summary, (struct bytes){0}, &header, offset);
}

/* Add a commit marker whose time is 1000 times its @offset. */
static void add_commit(struct tier_txn_summary *summary,
                       int64_t offset,
                       int64_t stable,
                       bool has_next)
{
    const struct marker marker = {.is_commit = true,
                                  .stable.record = {stable},
                                  .has_next = has_next,
                                  .next = named_log};
    uint8_t memory[MARKER_BYTES_MAX];
    const struct bytes batch = {
        memory,
        marker_build((struct bytes_mut){memory, sizeof memory}, &marker, offset * 1000).count};
    const struct batch_header header = batch_header_of(batch);
    tier_summary_add(summary, batch, &header, offset);
}

TEST(txn_summary, advances_while_transactions_overlap)
{
    struct tier_txn_summary summary = {0};

    add_records(&summary, 5);
    add_records(&summary, 6);
    CHECK_INT(summary.stable, 5);
    add_commit(&summary, 7, 6, true);
    CHECK_INT(summary.stable_ms, 0);
    add_records(&summary, 8);
    add_commit(&summary, 9, 8, true);
    CHECK_INT(summary.stable_ms, 7000);
    add_commit(&summary, 10, 11, true);
    CHECK_INT(summary.stable_ms, 10000);
    CHECK_INT(summary.stable, summary.end);
    CHECK_INT(summary.unlinked_end, 0);
}

TEST(txn_summary, survives_in_a_manifest)
{
    struct tier_txn_summary summary = {0};
    struct tier_txn_summary read = {0};
    char memory[256];
    struct strbuf tail = strbuf_of(memory, sizeof memory);

    add_commit(&summary, 1, 2, false);
    add_commit(&summary, 2, 3, true);
    add_records(&summary, 3);
    strbuf_put(&tail, "topic=orders\n");
    CHECK(!tier_summary_parse(bytes_of_text(memory), &read));
    tier_summary_format(&summary, &tail);
    CHECK(!tier_summary_parse((struct bytes){(uint8_t *)memory, tail.count - 1}, &read));
    CHECK(tier_summary_parse(bytes_of_text(memory), &read));
    CHECK(read.end == 4 && read.stable == 3 && read.stable_ms == 2000 && read.unlinked_end == 2);
    CHECK(tier_summary_may_name(&read, &named_log));
    CHECK(!tier_summary_may_name(&read, &(struct log_id){{2}}));
}
