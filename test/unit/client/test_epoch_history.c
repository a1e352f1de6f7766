/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests client/consumer/epoch_history.c: where a reader rewinds to when the log has diverged.
 */
#include "client/consumer/epoch_history.h"
#include "lib/case.h"

/* Epoch 3 starts at offset 10, and epoch 5 at offset 100. */
static struct trail trail_of_two(void)
{
    struct trail trail = {0};
    trail_note(&trail, 3, 10);
    trail_note(&trail, 3, 50);
    trail_note(&trail, 5, 100);
    trail_note(&trail, 5, 120);
    return trail;
}

TEST(epoch_history, knows_the_epoch_before_an_offset)
{
    struct trail trail = trail_of_two();
    CHECK_INT(trail_epoch(&trail, 10), 0);
    CHECK_INT(trail_epoch(&trail, 100), 3);
    CHECK_INT(trail_epoch(&trail, 101), 5);

    trail_note(&trail, 4, 80); /* The reader rewound and read the new records. */
    CHECK_INT(trail_epoch(&trail, 150), 4);
}

TEST(epoch_history, goes_back_to_where_either_left_an_epoch_that_both_have)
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
        struct trail trail = trail_of_two();
        CHECK_INT(trail_part(&trail, 150, rows[index].epoch, rows[index].end), rows[index].wanted);
    }
}

TEST(epoch_history, keeps_the_newest_epochs)
{
    struct trail trail = {0};
    for (int32_t epoch = 1; epoch <= TRAIL_ROWS + 2; epoch++) {
        trail_note(&trail, epoch, INT64_C(10) * epoch);
    }
    CHECK_INT(trail_epoch(&trail, 30), 0);
    CHECK_INT(trail_epoch(&trail, 31), 3);
    CHECK_INT(trail_epoch(&trail, 1000), TRAIL_ROWS + 2);
}
