/* SPDX-License-Identifier: Apache-2.0 */
#include "record/adaptive_compress.h"

#include "base/assert.h"
#include "record/compress.h"

const char *const adaptive_setting_names[] = {"none", "lz4", "auto"};

bool adaptive_should_try(struct adaptive *adaptive, size_t bytes)
{
    ASSERT(adaptive->backoff <= ADAPTIVE_BACKOFF_MAX);
    ASSERT(adaptive->skip_left < 1U << adaptive->backoff); /* REC-7 */

    adaptive->counters.batches++;
    if (bytes < ADAPTIVE_BYTES_MIN) {
        return false;
    }
    if (adaptive->skip_left > 0) {
        adaptive->skip_left--;
        return false;
    }
    return true;
}

size_t adaptive_output_limit(size_t bytes)
{
    return bytes - bytes / ADAPTIVE_SAVING_DIVISOR;
}

size_t adaptive_workspace_bytes(const struct adaptive *adaptive)
{
    size_t lz4_bytes = compress_copy_workspace_bytes(BATCH_CODEC_LZ4);
    size_t zstd_bytes = adaptive->is_auto ? compress_copy_workspace_bytes(BATCH_CODEC_ZSTD) : 0;
    return MAX(lz4_bytes, zstd_bytes);
}

/* zstd takes more CPU time than LZ4, in writers and in readers. To be worth that, it must save a
 * quarter of LZ4's output and 1/16 of the input. A size of 0 means too little was saved. */
static bool is_zstd_better(size_t input_bytes, size_t lz4_bytes, size_t zstd_bytes)
{
    return lz4_bytes == 0 ||
           (zstd_bytes > 0 && zstd_bytes + MAX(lz4_bytes / 4, input_bytes / 16) <= lz4_bytes);
}

size_t adaptive_compress(struct adaptive *adaptive,
                         struct bytes records,
                         struct bytes_mut workspace,
                         struct bytes_mut out)
{
    if (!adaptive->is_auto || !compress_is_built_in(BATCH_CODEC_ZSTD)) {
        adaptive->codec = BATCH_CODEC_LZ4;
    } else if (adaptive->compare_left > 0 && adaptive->backoff == 0) {
        adaptive->compare_left--;
    } else {
        adaptive->compare_left = ADAPTIVE_COMPARE_BATCHES - 1;
        size_t lz4_bytes = compress_records(BATCH_CODEC_LZ4, records, workspace, out);
        size_t zstd_bytes = compress_records(BATCH_CODEC_ZSTD, records, workspace, out);
        if (is_zstd_better(records.count, lz4_bytes, zstd_bytes)) {
            adaptive->codec = BATCH_CODEC_ZSTD;
            return zstd_bytes;
        }
        adaptive->codec = BATCH_CODEC_LZ4;
    }
    return compress_records(adaptive->codec, records, workspace, out);
}

bool adaptive_record_attempt(struct adaptive *adaptive,
                             size_t bytes,
                             size_t compressed_bytes,
                             uint64_t duration_ns)
{
    ASSERT(bytes >= ADAPTIVE_BYTES_MIN);
    ASSERT(adaptive->skip_left == 0);
    /* The caller must have called adaptive_should_try for this batch. */
    ASSERT(adaptive->counters.tried < adaptive->counters.batches);

    bool is_kept =
        compressed_bytes > 0 && compressed_bytes <= adaptive_output_limit(bytes); /* REC-7 */
    if (is_kept) {
        adaptive->backoff = 0;
        adaptive->counters.kept++;
    } else {
        adaptive->backoff = MIN(adaptive->backoff + 1, ADAPTIVE_BACKOFF_MAX);
        adaptive->skip_left = (1U << adaptive->backoff) - 1;
    }
    adaptive->counters.tried++;
    adaptive->counters.bytes_in += bytes;
    adaptive->counters.bytes_out += is_kept ? compressed_bytes : bytes;
    adaptive->counters.duration_ns += duration_ns;
    return is_kept;
}
