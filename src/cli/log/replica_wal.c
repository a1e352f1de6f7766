/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/log/replica_wal - what checkpoint and journal have of each log, read by docs/reference/formats/wal.md
 * and state.md.
 *
 *     checkpoint --> resume position --> flush -> flush -> flush -> (no flush that follows on)
 *
 * The chain of flushes is followed as far as it holds; what lies behind it was never durable. A
 * truncation takes rows away again, a restart all of a log.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "cli/log/replica.h"

enum {
    FILE_MAGIC = 0x4a4c5750,
    FLUSH_MAGIC = 0x464c5750,
    TWIN_MAGIC = 0x544c5750,
    FILE_CHECKED = 48, /* How much of a header its checksum covers... */
    FLUSH_CHECKED = 64,
    TWIN_CHECKED = 40,
    FLUSH_HEADER = 72, /* ...and how long it is. */
    TWIN_HEADER = 48,
    ENTRY_HEADER = 64,
    FLUSHES_AT = 8192,
    FLUSH_IS_OPEN = 4,
    CHECKPOINT_OWNER = 64, /* Where the table of logs begins in a checkpoint's body... */
    TABLE_HEADER = 16,
    ROW_FIXED = 92, /* ...and what each row has at least. */
    ROW_EPOCH = 12,
    FILES_MIN = 16,
    ROWS_MIN = 64,
};

/* Kinds of entries. */
enum {
    ENTRY_APPEND = 1,
    ENTRY_TRUNCATE = 3,
    ENTRY_COMMIT = 6,
    ENTRY_RESTART = 7,
};

/* A journal being followed. */
struct chain {
    struct replica *replica;
    uint32_t shard;
    uint64_t file_bytes;
    uint64_t position; /* Of the next flush. */
    uint64_t sequence; /* Of the last one, and so on. */
    uint64_t checksum;
    size_t file_first; /* In the replica's table: the journal's files. */
    size_t file;       /* The one at hand. */
    struct bytes flush;
};

/* -- Logs -- */

static struct replica_log *log_find(const struct replica *replica, const uint8_t *id)
{
    size_t low = 0;
    size_t high = replica->log_count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        int order = memcmp(replica->logs[middle].id.value, id, LOG_ID_BYTES);
        if (order == 0) {
            return &replica->logs[middle];
        }
        low = order < 0 ? middle + 1 : low;
        high = order < 0 ? high : middle;
    }
    ASSERT(low == high);
    return NULL;
}

/* Let @log end at @offset. */
static void rows_cut(struct replica_log *log, int64_t offset)
{
    struct replica_batch batch;
    ASSERT(offset >= 0);
    while (log->row_count > 0 && replica_batch_get(log->rows[log->row_count - 1].data, &batch) &&
           batch.end > offset) {
        log->row_count--;
    }
    if (offset < log->offset_claimed) {
        log->offset_claimed = offset;
        log->has_row = false; /* Its digest is of another place. */
    }
}

/* Add the batch @data to the end of @log. */
static enum pyr_err row_add(struct replica_log *log,
                            struct bytes data,
                            size_t file,
                            struct pyr_error *reterr)
{
    ASSERT(log->row_count <= log->row_room);
    if (log->row_count == log->row_room) {
        size_t room = log->row_room * 2 + ROWS_MIN;
        struct replica_row *rows = realloc(log->rows, room * sizeof *rows);
        if (!rows) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for what the journal has");
        }
        log->rows = rows;
        log->row_room = room;
    }
    log->rows[log->row_count++] = (struct replica_row){.data = data, .file = file};
    return PYR_OK;
}

/* -- The checkpoint -- */

/* Take the row @row, whose end is as in @version of the table. */
static enum pyr_err checkpoint_row_take(struct chain *chain,
                                        struct bytes row,
                                        uint16_t version,
                                        struct pyr_error *reterr)
{
    struct replica_log *log = log_find(chain->replica, row.data + 4);
    size_t at = ROW_FIXED + (size_t)ROW_EPOCH * get_le32(row.data + 88);
    ASSERT(row.count >= ROW_FIXED);
    for (int part = 0; part < 2 && at + 2 <= row.count; part++) {
        at += 2 + get_le16(row.data + at); /* The name, then the tail. */
    }
    if (at > row.count) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s': a row of a log passes its end",
                       chain->replica->files[chain->file].path);
    }
    if (!log) {
        return PYR_OK; /* Its folder was deleted. */
    }
    log->has_row = true;
    log->offset_start = (int64_t)get_le64(row.data + 28);
    log->offset_claimed = (int64_t)get_le64(row.data + 36);
    log->offset_committed = log->offset_claimed;
    log->digest = get_le64(row.data + 56);
    log->entry_number = get_le64(row.data + 64);
    /* What stands between the tail and the cached batches has grown with the versions; these are
     * always the end of the row. */
    size_t cached = version > 1 && at + 8 <= row.count ? get_le32(row.data + at + 4) : 0;
    at = row.count - (cached < row.count ? cached : row.count);
    struct replica_batch batch;
    while (at < row.count &&
           replica_batch_get((struct bytes){row.data + at, row.count - at}, &batch)) {
        enum pyr_err err = row_add(log, batch.data, chain->file, reterr);
        if (err != PYR_OK) {
            return err;
        }
        at += batch.data.count;
    }
    return PYR_OK;
}

/* Take all rows of the table @body. */
static enum pyr_err checkpoint_rows_take(struct chain *chain,
                                         struct bytes body,
                                         struct pyr_error *reterr)
{
    if (body.count < TABLE_HEADER) {
        return PYR_OK; /* A new store: no log was there yet. */
    }
    ASSERT(body.data != NULL);
    uint32_t count = get_le32(body.data + 8);
    size_t at = TABLE_HEADER;
    enum pyr_err err = PYR_OK;
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        size_t bytes = body.count - at >= ROW_FIXED ? get_le32(body.data + at) : 0;
        if (bytes < ROW_FIXED || bytes > body.count - at) {
            return err_set(reterr, PYR_ERR_CORRUPT, "'%s': its table of logs ends early",
                           chain->replica->files[chain->file].path);
        }
        err = checkpoint_row_take(chain, (struct bytes){body.data + at, bytes},
                                  get_le16(body.data + 4), reterr);
        at += bytes;
    }
    return err;
}

/* Find the body of a good half of the checkpoint @file; nothing if both are damaged. */
static struct bytes twin_body(const struct replica_file *file)
{
    size_t half = file->count / 2;
    for (size_t copy = 0; copy < 2 && half >= TWIN_HEADER; copy++) {
        const uint8_t *data = file->data + copy * half;
        uint64_t bytes = get_le64(data + 32);
        ASSERT(data + half <= file->data + file->count);
        if (get_le32(data) != TWIN_MAGIC || bytes > half - TWIN_HEADER) {
            continue;
        }
        struct bytes body = {data + TWIN_HEADER, (size_t)bytes};
        uint64_t seed = checksum_hash64(TWIN_MAGIC, (struct bytes){data, TWIN_CHECKED});
        if (checksum_hash64(seed, body) == get_le64(data + TWIN_CHECKED)) {
            return body;
        }
    }
    return (struct bytes){NULL, 0};
}

/* -- Files -- */

/* Map the file @name and remember it. */
static enum pyr_err file_take(struct replica *replica, const char *name, struct pyr_error *reterr)
{
    ASSERT(replica->file_count <= replica->file_room);
    if (replica->file_count == replica->file_room) {
        size_t room = replica->file_room * 2 + FILES_MIN;
        struct replica_file *files = realloc(replica->files, room * sizeof *files);
        if (!files) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "no memory for the table of journal files");
        }
        replica->files = files;
        replica->file_room = room;
    }
    enum pyr_err err = replica_map(replica, name, &replica->files[replica->file_count], reterr);
    replica->file_count += err == PYR_OK ? 1 : 0;
    return err;
}

/* Map the journal files in the folder @name. */
static enum pyr_err files_take(struct replica *replica, const char *name, struct pyr_error *reterr)
{
    char path[PATH_BYTES_MAX];
    struct io_entries entries;
    enum pyr_err err = PYR_OK;
    (void)snprintf(path, sizeof path, "%s/%s", replica->path, name);
    int error = io_list(replica->io, path, &entries);
    if (error != 0) {
        return err_set_errno(reterr, error, "list '%s'", path);
    }
    for (size_t index = 0; index < entries.count && err == PYR_OK; index++) {
        const char *file = entries.rows[index].name;
        size_t bytes = strlen(file);
        ASSERT(bytes < sizeof entries.rows[index].name);
        if (bytes > 4 && strcmp(file + bytes - 4, ".wal") == 0) {
            (void)snprintf(path, sizeof path, "%s/%s", name, file);
            err = file_take(replica, path, reterr);
        }
    }
    io_entries_free(replica->io, &entries);
    return err;
}

/* Return the generation of the journal file @file; 0 if neither copy of its header is good. */
static uint64_t file_generation(const struct replica_file *file)
{
    for (size_t copy = 0; copy < 2 && file->count >= FLUSHES_AT; copy++) {
        const uint8_t *data = file->data + copy * BLOCK_BYTES;
        uint64_t sum = checksum_hash64(FILE_MAGIC, (struct bytes){data, FILE_CHECKED});
        if (get_le32(data) == FILE_MAGIC && get_le64(data + FILE_CHECKED) == sum) {
            ASSERT(file->data != NULL);
            return get_le64(data + 32);
        }
    }
    return 0;
}

/* Turn to the file of generation @from, or the next that there is; false behind the last. */
static bool chain_turn(struct chain *chain, uint64_t from)
{
    uint64_t best = UINT64_MAX;
    ASSERT(chain->file_first <= chain->replica->file_count);
    for (size_t index = chain->file_first; index < chain->replica->file_count; index++) {
        uint64_t generation = file_generation(&chain->replica->files[index]);
        if (generation >= from && generation < best) {
            best = generation;
            chain->file = index;
        }
    }
    return best != UINT64_MAX;
}

/* -- Flushes -- */

static uint64_t flush_seed(const struct chain *chain)
{
    uint8_t data[LOG_ID_BYTES + 12];
    ASSERT(chain->file_bytes > 0);
    memcpy(data, chain->replica->storage_id, LOG_ID_BYTES);
    put_le32(data + LOG_ID_BYTES, chain->shard);
    put_le64(data + LOG_ID_BYTES + 4, chain->position / chain->file_bytes);
    return checksum_hash64(FLUSH_MAGIC, (struct bytes){data, sizeof data});
}

/* Take the flush at the chain's position, if one is there that follows on the last. */
static bool flush_find(struct chain *chain)
{
    const struct replica_file *file = &chain->replica->files[chain->file];
    uint64_t at = chain->position % chain->file_bytes;
    if (at + FLUSH_HEADER > file->count) {
        return false;
    }
    const uint8_t *data = file->data + at;
    uint64_t sum = checksum_hash64(flush_seed(chain), (struct bytes){data, FLUSH_CHECKED});
    uint32_t bytes = get_le32(data + 48);
    bool is_next =
        get_le32(data) == FLUSH_MAGIC && get_le64(data + FLUSH_CHECKED) == sum &&
        get_le64(data + 8) == chain->position && get_le64(data + 16) == chain->sequence + 1 &&
        get_le64(data + 40) == chain->checksum && bytes >= BLOCK_BYTES && bytes <= file->count - at;
    if (is_next) {
        ASSERT(at >= FLUSHES_AT);
        chain->flush = (struct bytes){data, bytes};
    }
    return is_next;
}

/* Step to the next flush. */
static bool chain_next(struct chain *chain)
{
    if (flush_find(chain)) {
        return true;
    }
    uint64_t position = chain->position;
    size_t file = chain->file;
    ASSERT(chain->file_bytes > 0);
    if (chain_turn(chain, position / chain->file_bytes + 1)) {
        uint64_t generation = file_generation(&chain->replica->files[chain->file]);
        chain->position = generation * chain->file_bytes + FLUSHES_AT;
        if (flush_find(chain)) {
            return true;
        }
    }
    chain->position = position;
    chain->file = file;
    return false;
}

/* Take the entry @data of the journal. */
static enum pyr_err entry_take(struct chain *chain, struct bytes data, struct pyr_error *reterr)
{
    struct replica_log *log = log_find(chain->replica, data.data + 16);
    int64_t offset = (int64_t)get_le64(data.data + 32);
    uint64_t number = get_le64(data.data + 40);
    uint32_t lag = get_le32(data.data + 60);
    struct replica_batch batch;
    ASSERT(data.count >= ENTRY_HEADER);
    if (!log || number <= log->entry_number || offset < 0) {
        return PYR_OK; /* Of a deleted log, or a repeat, or older than the checkpoint. */
    }
    log->entry_number = number;
    int64_t committed = lag > 0 ? offset - (int64_t)lag + 1 : offset;
    switch (data.data[12]) {
    case ENTRY_APPEND:
        rows_cut(log, offset);
        if (!replica_batch_get((struct bytes){data.data + ENTRY_HEADER, data.count - ENTRY_HEADER},
                               &batch)) {
            return PYR_OK; /* The hole shows when the log is read. */
        }
        committed = lag > 0 ? committed : batch.end;
        log->offset_committed =
            committed > log->offset_committed ? committed : log->offset_committed;
        return row_add(log, batch.data, chain->file, reterr);
    case ENTRY_TRUNCATE:
        rows_cut(log, offset);
        break;
    case ENTRY_COMMIT:
        log->offset_committed = offset > log->offset_committed ? offset : log->offset_committed;
        break;
    case ENTRY_RESTART:
        log->row_count = 0;
        log->offset_start = offset;
        log->offset_claimed = offset;
        log->offset_committed = offset;
        log->has_row = data.count >= ENTRY_HEADER + 8; /* The digest of what was before. */
        log->digest = log->has_row ? get_le64(data.data + ENTRY_HEADER) : 0;
        break;
    default: /* Promises and marks hold nothing of a log. */
        break;
    }
    return PYR_OK;
}

/* Take the entries of the flush at hand, and stand behind it. */
static enum pyr_err flush_take(struct chain *chain, struct pyr_error *reterr)
{
    struct bytes flush = chain->flush;
    uint8_t place[24];
    enum pyr_err err = PYR_OK;
    memcpy(place, flush.data + 8, 8);
    memcpy(place + 8, flush.data + 24, 8);
    memcpy(place + 16, flush.data + 16, 8);
    uint64_t seed = checksum_hash64(flush_seed(chain), (struct bytes){place, sizeof place});
    bool is_open = (get_le16(flush.data + 6) & FLUSH_IS_OPEN) != 0;
    size_t end = is_open ? flush.count : get_le32(flush.data + 52);
    end = end < flush.count ? end : flush.count;
    for (size_t at = FLUSH_HEADER; err == PYR_OK && at + ENTRY_HEADER <= end;) {
        const uint8_t *data = flush.data + at;
        uint32_t bytes = get_le32(data + 8);
        uint32_t checked = get_le32(data + 56);
        bool is_inside =
            bytes >= ENTRY_HEADER && bytes <= end - at && checked <= bytes - ENTRY_HEADER;
        if (!is_inside ||
            get_le64(data) !=
                checksum_hash64(seed + at, (struct bytes){data + 8, 56 + (size_t)checked})) {
            break; /* An open flush ends here; if another does, a hole shows. */
        }
        err = entry_take(chain, (struct bytes){data, bytes}, reterr);
        at += bytes;
    }
    ASSERT(flush.count % BLOCK_BYTES == 0 || err != PYR_OK);
    chain->sequence++;
    chain->checksum = get_le64(flush.data + FLUSH_CHECKED);
    chain->position += flush.count;
    return err;
}

/* Read the journal of @shard. */
static enum pyr_err journal_read(struct replica *replica, uint32_t shard, struct pyr_error *reterr)
{
    char folder[64];
    char name[96];
    ASSERT(shard < replica->shards);
    (void)snprintf(folder, sizeof folder, "wal/%u.%u", (unsigned)replica->journals,
                   (unsigned)shard);
    (void)snprintf(name, sizeof name, "%s/checkpoint", folder);
    enum pyr_err err = file_take(replica, name, reterr);
    if (err != PYR_OK) {
        return err;
    }
    struct chain chain = {.replica = replica, .shard = shard, .file = replica->file_count - 1};
    struct bytes body = twin_body(&replica->files[chain.file]);
    chain.file_bytes = body.count >= CHECKPOINT_OWNER ? get_le64(body.data + 8) : 0;
    if (chain.file_bytes == 0) {
        return err_set(reterr, PYR_ERR_CORRUPT, "'%s': both of its copies are damaged",
                       replica->files[chain.file].path);
    }
    chain.position = get_le64(body.data + 24);
    chain.sequence = get_le64(body.data + 40);
    chain.checksum = get_le64(body.data + 48);
    err = checkpoint_rows_take(
        &chain, (struct bytes){body.data + CHECKPOINT_OWNER, body.count - CHECKPOINT_OWNER},
        reterr);
    chain.file_first = replica->file_count;
    if (err == PYR_OK) {
        err = files_take(replica, folder, reterr);
    }
    bool is_there = err == PYR_OK && chain_turn(&chain, chain.position / chain.file_bytes);
    while (err == PYR_OK && is_there && chain_next(&chain)) {
        err = flush_take(&chain, reterr);
    }
    return err;
}

enum pyr_err replica_journals_read(struct replica *replica, struct pyr_error *reterr)
{
    enum pyr_err err = PYR_OK;
    ASSERT(replica->shards > 0);
    for (uint32_t shard = 0; shard < replica->shards && err == PYR_OK; shard++) {
        err = journal_read(replica, shard, reterr);
    }
    return err;
}
