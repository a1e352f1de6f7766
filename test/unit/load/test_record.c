/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests of load/record.c: self-verifying record values.
 */
#include "lib/case.h"
#include "load/record.h"

enum { VALUE_BYTES = 40 };

static void value_make(uint8_t *value)
{
    memset(value, 0x5a, VALUE_BYTES);
    const struct load_record record = {.run = 7, .stream = 9, .sequence = 11, .sent_ns = 13};
    load_record_put((struct bytes_mut){value, VALUE_BYTES}, &record);
}

TEST(load_record, round_trips)
{
    uint8_t value[VALUE_BYTES];
    struct load_record record;
    value_make(value);

    CHECK_INT(load_record_get((struct bytes){value, VALUE_BYTES}, &record), LOAD_RECORD_GOOD);

    CHECK_INT(record.run, 7);
    CHECK_INT(record.stream, 9);
    CHECK_INT(record.sequence, 11);
    CHECK_INT(record.sent_ns, 13);
}

/* LDR-1: otherwise a corrupt record would pass verification. */
TEST(load_record, notices_a_change_of_any_bit)
{
    uint8_t value[VALUE_BYTES];
    struct load_record record;

    for (size_t bit = 0; bit < (size_t)VALUE_BYTES * 8; bit++) {
        value_make(value);
        value[bit / 8] ^= (uint8_t)(1U << bit % 8);
        CHECK(load_record_get((struct bytes){value, VALUE_BYTES}, &record) != LOAD_RECORD_GOOD);
    }
}

/* Records from other programs may have any content and length. */
TEST(load_record, calls_other_values_foreign)
{
    struct load_record record;

    CHECK_INT(load_record_get((struct bytes){nullptr, 0}, &record), LOAD_RECORD_FOREIGN);
    CHECK_INT(load_record_get(bytes_of_text("a text that is long enough to be a value"), &record),
              LOAD_RECORD_FOREIGN);
}
