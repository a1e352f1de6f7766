/* SPDX-License-Identifier: Apache-2.0 */
/*
 * client/consumer/epoch_history: where a reader goes back to, when a log has parted from what it read.
 */
#include "client/consumer/epoch_history.h"
#include "lib/case.h"

/* Epoch 3 from 10 on, and 5 from 100 on. */
static struct trail trail_of_two(void)
{
    struct trail trail = {0};
    trail_note(&trail, 3, 10);
    trail_note(&trail, 3, 50);
    trail_note(&trail, 5, 100);
    trail_note(&trail, 5, 120);
    return trail;
}

TEST(trail, knows_the_epoch_before_an_offset)
{
    struct trail trail = trail_of_two();
    CHECK_INT(trail_epoch(&trail, 10), 0);
    CHECK_INT(trail_epoch(&trail, 100), 3);
    CHECK_INT(trail_epoch(&trail, 101), 5);

    trail_note(&trail, 4, 80); /* It has gone back, and reads what stands there now. */
    CHECK_INT(trail_epoch(&trail, 150), 4);
}

TEST(trail, goes_back_to_where_either_left_an_epoch_that_both_have)
{
    static const struct {
        int32_t epoch;
        int64_t end;
        int64_t wanted;
    } rows[] = {
        {5, 130, 130}, /* The log has less of the same epoch, */
        {3, 80, 80},   /* less of the one before, */
        {3, 120, 100}, /* more of that than was read, */
        {4, 900, 100}, /* one between the two, */
        {2, 7, 7},     /* or none of them. */
    };

    for (size_t index = 0; index < sizeof rows / sizeof rows[0]; index++) {
        struct trail trail = trail_of_two();
        CHECK_INT(trail_part(&trail, 150, rows[index].epoch, rows[index].end), rows[index].wanted);
    }
}

TEST(trail, keeps_the_newest_epochs)
{
    struct trail trail = {0};
    for (int32_t epoch = 1; epoch <= TRAIL_ROWS + 2; epoch++) {
        trail_note(&trail, epoch, INT64_C(10) * epoch);
    }
    CHECK_INT(trail_epoch(&trail, 30), 0);
    CHECK_INT(trail_epoch(&trail, 31), 3);
    CHECK_INT(trail_epoch(&trail, 1000), TRAIL_ROWS + 2);
}
