/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the decoders for a log's metadata file, segment file names and digest entries.
 *
 * The first byte selects the decoder. There must be no out-of-bounds read, and accepted input must
 * be encodable again.
 */
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "fuzz/fuzz.h"
#include "segment/format.h"

static void try_metadata(struct bytes text)
{
    struct segment_metadata metadata;
    char again[SEGMENT_METADATA_BYTES_MAX];
    if (segment_metadata_get(text, &metadata) == PYR_OK) {
        size_t count = segment_metadata_put(again, &metadata);
        ASSERT(count > 0 && count < sizeof again);
    }
}

static void try_name(struct bytes text)
{
    char name[64] = "";
    char path[PATH_BYTES_MAX];
    int64_t base = 0;
    enum segment_kind kind;
    enum segment_suffix suffix;
    memcpy(name, text.data, text.count < sizeof name - 1 ? text.count : sizeof name - 1);
    if (segment_name_parse(name, &base, &kind, &suffix)) {
        segment_path(path, "f", base, kind, suffix);
        ASSERT(strcmp(path + 2, name) == 0);
    }
}

static void try_point(struct bytes data)
{
    struct segment_identity identity = {.offset_base = 0};
    struct segment_digest_header header;
    struct digest_entry point;
    uint8_t again[DIGEST_ENTRY_BYTES];
    if (data.count >= SEGMENT_DIGEST_HEADER_BYTES) {
        IGNORE_ERROR(segment_digest_header_get(data.data, &identity, &header),
                     "any input may be invalid");
    }
    if (data.count >= DIGEST_ENTRY_BYTES &&
        digest_entry_get(data.data, &identity, 3, &point)) { /* SEG-1 */
        digest_entry_put(again, &identity, 3, &point);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    static void (*const tries[])(struct bytes) = {try_metadata, try_metadata, try_name, try_point};
    if (count > 1) {
        tries[data[0] % 4]((struct bytes){.data = data + 1, .count = count - 1});
    }
    return 0;
}
