/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Compares two compacted replicas by key.
 *
 * Each replica compacts at its own pace, so either may lack a record that the other still has. They
 * must nevertheless agree on the newest record of each key. Keys are identified by a 64-bit hash;
 * a collision can hide a difference, but is very unlikely.
 */
#include <inttypes.h>
#include <stdio.h>

#include "admin/inspect/compare.h"
#include "base/checksum.h"
#include "kv/replay.h"
#include "kv/skiplist.h"

/* The newest record of a key in one replica. */
struct newest {
    int64_t offset_end; /* Offset of the record plus one; 0 if the key is absent. */
    bool is_tombstone;
    bool is_transactional;
};

/* One of the two replicas. */
struct replica_keys {
    const struct offline_log *log;
    int64_t committed;
    int64_t removed_end; /* Compaction has removed no record at or above this offset. */
};

/* Record in @keys that @record is the newest one with its key in the replica @side (0 or 1). */
static enum pyr_err key_note(struct kv_map *keys,
                             size_t side,
                             const struct record_view *record,
                             bool is_transactional,
                             struct pyr_error *reterr)
{
    if (record_is_null(record->key)) {
        return PYR_OK;
    }
    const uint64_t hash = checksum_hash64(0, record->key);
    const struct bytes key = {(const uint8_t *)&hash, sizeof hash};
    struct newest both[2] = {{0}, {0}};
    struct kv_view view;
    if (kv_map_get(keys, key, &view)) {
        memcpy(both, view.value.data, sizeof both);
    }
    both[side] =
        (struct newest){record->offset + 1, record_is_null(record->value), is_transactional};
    return kv_map_put(keys, key, (struct bytes){(const uint8_t *)both, sizeof both}, 0, reterr);
}

/* Read the log of @cursor and store each key's newest record in @keys. Each value in @keys is a
 * pair with one element per replica; @side (0 or 1) selects the element. */
static enum pyr_err keys_collect(struct cursor *cursor,
                                 struct kv_map *keys,
                                 size_t side,
                                 struct replica_keys *replica,
                                 struct pyr_error *reterr)
{
    struct cursor_batch batch;
    int64_t next = 0;
    while (cursor_next(cursor, &batch)) {
        enum pyr_err err = PYR_OK;
        struct kv_replay replay;
        struct record_view record;
        struct batch_header header = {0};
        bool has_header = batch_header_read(batch.data, &header, nullptr) == PYR_OK;
        int64_t offset_end = 0;
        kv_replay_begin(&replay, keys->io, batch.data, 0);
        while (err == PYR_OK && kv_replay_next(&replay, &record)) {
            err = key_note(keys, side, &record, batch_is_transactional(&header), reterr);
        }
        enum pyr_err end_err =
            kv_replay_end(&replay, &offset_end, err == PYR_OK ? reterr : nullptr);
        TRY(err);
        TRY(end_err);
        bool is_whole = has_header && header.record_count == batch.end - batch.offset;
        if (!is_whole || batch.offset > next) {
            replica->removed_end = is_whole ? batch.offset : batch.end;
        }
        next = batch.end;
    }
    if (cursor->offset > next) {
        replica->removed_end = cursor->offset;
    }
    return PYR_OK;
}

/* @newest is a key's latest record in @replica, and @had is the same key's latest record in the
 * replica @other. Return whether lag, retention or compaction explains why @other lacks @newest. */
static bool may_lack(const struct replica_keys *replica,
                     struct newest newest,
                     const struct replica_keys *other,
                     struct newest had)
{
    if (newest.offset_end > replica->committed || newest.offset_end > other->committed ||
        newest.offset_end <= other->log->offset_start) {
        return true;
    }
    if (newest.is_transactional && newest.offset_end <= other->removed_end) {
        /* The record's transaction may have been aborted, in which case compaction has removed it
         * from @other. */
        return true;
    }
    /* A key may be missing from @other because it was deleted and compaction then dropped the
     * tombstone. Either @newest is that tombstone, or @replica has not committed the tombstone yet,
     * which is possible if @other has compacted past the commit offset of @replica. */
    return had.offset_end == 0 && (newest.is_tombstone || other->removed_end > replica->committed);
}

enum pyr_err log_compare_keys(struct cursor *const *cursors,
                              char *ret_finding,
                              size_t finding_bytes,
                              struct pyr_error *reterr)
{
    struct replica_keys replicas[2];
    struct kv_map keys;
    struct kv_view view = {0};
    enum pyr_err err = PYR_OK;

    kv_map_init(&keys, cursors[0]->offline->io, 0, UINT64_MAX);
    for (size_t side = 0; side < 2; side++) {
        const struct offline_log *log = cursors[side]->log;
        const struct offline *offline = cursors[side]->offline;
        replicas[side] = (struct replica_keys){
            .log = log,
            .committed = log->is_replicated ? log->offset_committed : log->offset_end};
        cursor_close(cursors[side]);
        cursor_open(offline, log, cursors[side]);
    }
    for (size_t side = 0; side < 2 && err == PYR_OK; side++) {
        err = keys_collect(cursors[side], &keys, side, &replicas[side], reterr);
    }
    ret_finding[0] = '\0';
    while (err == PYR_OK && ret_finding[0] == '\0' && kv_map_after(&keys, view.key, &view)) {
        struct newest both[2];
        memcpy(both, view.value.data, sizeof both);
        size_t side = both[1].offset_end > both[0].offset_end;
        if (both[0].offset_end == both[1].offset_end ||
            may_lack(&replicas[side], both[side], &replicas[1 - side], both[1 - side])) {
            continue;
        }
        (void)snprintf(ret_finding, finding_bytes,
                       "only the %s replica has the %s at raw offset %" PRId64
                       ", which is the newest for its key; the other replica has %s record with "
                       "that key",
                       side == 0 ? "first" : "second",
                       both[side].is_tombstone ? "tombstone" : "record", both[side].offset_end - 1,
                       both[1 - side].offset_end > 0 ? "an older" : "no");
    }
    kv_map_clear(&keys);
    return err;
}
