/* SPDX-License-Identifier: Apache-2.0 */
#include "tier/txn_summary.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/checksum.h"
#include "record/marker.h"

#define LINE_START "transactions="

enum {
    WORD_BITS = 64,
    HEXADECIMAL = 16,
    FIELD_BYTES = 17, /* 16 digits, and a space or the end of the line. */
    NUMBER_COUNT = 4,
    FIELD_COUNT = NUMBER_COUNT + TIER_SUMMARY_FILTER_WORDS,
};

static uint32_t filter_bit(const struct log_id *log)
{
    uint64_t hash = checksum_hash64(0, (struct bytes){log->value, LOG_ID_BYTES});
    return (uint32_t)(hash % ((uint64_t)TIER_SUMMARY_FILTER_WORDS * WORD_BITS));
}

void tier_summary_add(struct tier_txn_summary *summary,
                      struct bytes batch,
                      const struct batch_header *header,
                      int64_t offset)
{
    struct marker marker;
    ASSERT(batch_is_transactional(header));

    summary->stable = summary->stable < summary->end ? summary->stable : offset;
    summary->end = offset + header->last_offset_delta + 1;
    if (!marker_read(batch, header, &marker)) {
        return;
    }
    if (marker.has_next) {
        uint32_t bit = filter_bit(&marker.next);
        summary->next_logs[bit / WORD_BITS] |= UINT64_C(1) << (bit % WORD_BITS);
    } else if (marker.is_commit) {
        summary->unlinked_end = summary->end;
    }
    summary->stable = marker.stable.record.value;
    if (summary->candidate_end == 0 || summary->stable >= summary->end) {
        summary->candidate_end = summary->end;
        summary->candidate_ms = header->max_timestamp;
    }
    if (summary->stable >= summary->candidate_end) {
        summary->stable_ms = summary->candidate_ms;
        summary->candidate_end = 0;
    }
}

bool tier_summary_may_name(const struct tier_txn_summary *summary, const struct log_id *log)
{
    uint32_t bit = filter_bit(log);
    return ((summary->next_logs[bit / WORD_BITS] >> (bit % WORD_BITS)) & 1) != 0;
}

void tier_summary_format(const struct tier_txn_summary *summary, struct strbuf *text)
{
    strbuf_format(text, LINE_START "%016" PRIx64 " %016" PRIx64 " %016" PRIx64 " %016" PRIx64,
                  (uint64_t)summary->end, (uint64_t)summary->stable, (uint64_t)summary->stable_ms,
                  (uint64_t)summary->unlinked_end);
    for (size_t index = 0; index < TIER_SUMMARY_FILTER_WORDS; index++) {
        strbuf_format(text, " %016" PRIx64, summary->next_logs[index]);
    }
    strbuf_put(text, "\n");
}

bool tier_summary_parse(struct bytes tail, struct tier_txn_summary *ret_summary)
{
    const struct bytes start = bytes_of_text("\n" LINE_START);
    const uint8_t *line = memmem(tail.data, tail.count, start.data, start.count);
    uint64_t fields[FIELD_COUNT];

    if (!line) {
        return false;
    }
    const struct bytes rest = bytes_after(tail, (size_t)(line - tail.data) + start.count);
    if (rest.count < (size_t)FIELD_COUNT * FIELD_BYTES) {
        return false;
    }
    for (size_t index = 0; index < FIELD_COUNT; index++) {
        char digits[FIELD_BYTES] = "";
        memcpy(digits, rest.data + (index * FIELD_BYTES), FIELD_BYTES - 1);
        fields[index] = strtoull(digits, nullptr, HEXADECIMAL);
    }
    *ret_summary = (struct tier_txn_summary){.end = (int64_t)(fields[0] & INT64_MAX),
                                             .stable = (int64_t)(fields[1] & INT64_MAX),
                                             .stable_ms = (int64_t)(fields[2] & INT64_MAX),
                                             .unlinked_end = (int64_t)(fields[3] & INT64_MAX)};
    memcpy(ret_summary->next_logs, &fields[NUMBER_COUNT], sizeof ret_summary->next_logs);
    return true;
}
