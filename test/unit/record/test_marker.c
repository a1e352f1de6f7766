/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests record/marker.c.
 */
#include "lib/case.h"
#include "record/iterator.h"
#include "record/marker.h"

TEST(marker, has_the_key_and_value_of_kafka)
{
    const struct marker marker = {1000, 3, true, 5, 9, {12, {10}}, {15, {13}}, true, {{7}}};
    uint8_t memory[MARKER_BYTES_MAX];
    const struct bytes batch = {
        memory, marker_build((struct bytes_mut){memory, sizeof memory}, &marker, 1700).count};
    struct batch_header header = {0};
    struct record_iter iter;
    struct record_view view;
    struct marker read = {0};

    CHECK_INT(batch_read_verified(batch, &header, nullptr), PYR_OK);
    CHECK_INT(header.attributes, 0x30);
    CHECK_INT(header.base_sequence, -1);
    CHECK_INT(batch_internal_count(memory), 0);
    record_iter_init(&iter, &header, batch_records(batch, &header));
    CHECK(record_iter_next(&iter, &view) &&
          memcmp(view.key.data, "\0\0\0\1\x0c\0\0\0\0\0\5", 11) == 0);

    CHECK(marker_read(batch, &header, &read));
    CHECK(read.producer_id == 1000 && read.producer_epoch == 3 && read.is_commit);
    CHECK(read.coordinator_epoch == 5 && read.number == 9);
    CHECK(read.first.raw == 12 && read.first.record.value == 10);
    CHECK(read.stable.raw == 15 && read.stable.record.value == 13);
    CHECK(read.has_next && log_id_equal(&read.next, &marker.next));
    header.attributes = BATCH_ATTRIBUTE_TRANSACTIONAL;
    CHECK(!marker_read(batch, &header, &read));
}
