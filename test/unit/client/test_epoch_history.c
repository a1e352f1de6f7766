/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests client/consumer/epoch_history.c: where a reader rewinds to when the log has diverged.
 */
#include "client/consumer/epoch_history.h"
#include "lib/case.h"

/* Epoch 3 starts at offset 10, and epoch 5 at offset 100. */
static struct epoch_history history_with_two_epochs(void)
{
    struct epoch_history history = {0};
    epoch_history_record(&history, 3, 10);
    epoch_history_record(&history, 3, 50);
    epoch_history_record(&history, 5, 100);
    epoch_history_record(&history, 5, 120);
    return history;
}

TEST(epoch_history, returns_epoch_before_offset)
{
    struct epoch_history history = history_with_two_epochs();
    CHECK_INT(epoch_history_epoch_before(&history, 10), 0);
    CHECK_INT(epoch_history_epoch_before(&history, 100), 3);
    CHECK_INT(epoch_history_epoch_before(&history, 101), 5);

    epoch_history_record(&history, 4, 80); /* The reader rewound and read the new records. */
    CHECK_INT(epoch_history_epoch_before(&history, 150), 4);
}

TEST(epoch_history, rewinds_to_end_of_last_common_epoch)
{
    static const struct {
        int32_t epoch;
        int64_t end;
        int64_t wanted;
    } rows[] = {
        {5, 130, 130}, /* The log has less of the same epoch. */
        {3, 80, 80},   /* It has less of the previous epoch. */
        {3, 120, 100}, /* It has more of the previous epoch. */
        {4, 900, 100}, /* It has an epoch between the two. */
        {2, 7, 7},     /* It has neither epoch. */
    };

    for (size_t index = 0; index < sizeof rows / sizeof rows[0]; index++) {
        struct epoch_history history = history_with_two_epochs();
        CHECK_INT(epoch_history_truncate(&history, 150, rows[index].epoch, rows[index].end),
                  rows[index].wanted);
    }
}

TEST(epoch_history, keeps_the_newest_epochs)
{
    struct epoch_history history = {0};
    for (int32_t epoch = 1; epoch <= EPOCH_HISTORY_ROWS + 2; epoch++) {
        epoch_history_record(&history, epoch, INT64_C(10) * epoch);
    }
    CHECK_INT(epoch_history_epoch_before(&history, 30), 0);
    CHECK_INT(epoch_history_epoch_before(&history, 31), 3);
    CHECK_INT(epoch_history_epoch_before(&history, 1000), EPOCH_HISTORY_ROWS + 2);
}
