/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A virtual disk that tracks which sectors and directory entries would survive a crash.
 *
 * A file has two versions: `durable`, which certainly survives a crash, and `cached`, which reads
 * see. Between them is the list of unflushed changes, oldest first:
 *
 *      durable --> [length 8192] [write 0..4095] [write 4096..4607] --> cached
 *
 * A flush applies the list to `durable` and empties it. After a crash, each unflushed or in-flight
 * 512-byte sector holds the old bytes, the new bytes or (rarely) garbage, and a prefix of the
 * length changes is applied. A completed durable write always survives, as do the length changes
 * before it.
 *
 * Directories also have a durable and a cached version, with pending creates, removes and renames
 * between them. A crash keeps any subset of these that preserves the order for each name; a rename
 * is atomic. io_sync() on a new file does not make its name durable; only io_sync_dir() does.
 *
 * A disk outlives the simulated environment (io.h) that uses it. To simulate a restart, create a
 * new environment on a crash image. Copies of a disk share unchanged data (file_content.h).
 *
 * After sim_record_start(), every event saves a snapshot. sim_record_image() builds the disk that a
 * crash after event k would leave, with a seed choosing what survives. Sharing makes thousands of
 * images per second possible.
 *
 * Single-threaded. Aborts if malloc fails.
 */
#pragma once

#include "base/bytes.h"

struct sim_disk;
struct sim_write;

/* -- For tests -- */

/** Create an empty disk with only "/" and unlimited space. Free it with sim_disk_destroy(). */
struct sim_disk *sim_disk_create(void);

/** Free @disk, which may be NULL, and its recording. No environment may still use it. */
void sim_disk_destroy(struct sim_disk *disk);

/** Copy @disk, including unflushed changes but not its recording. Free the copy with
 * sim_disk_destroy(). */
struct sim_disk *sim_disk_copy(const struct sim_disk *disk);

/* Which unflushed changes survive a crash. */
enum sim_crash {
    SIM_CRASH_RANDOM, /* The seed picks one of the other modes, or a mix. */
    SIM_CRASH_NONE,   /* None. */
    SIM_CRASH_ALL,    /* All. */
    SIM_CRASH_DATA,   /* File data, but no directory changes. */
    SIM_CRASH_NAMES,  /* Directory changes, but no file data. */
    SIM_CRASH_SECTORS /* Each sector independently at random. */
};

/** Return the image that a crash of @disk would leave now. Free it with sim_disk_destroy(). */
struct sim_disk *sim_disk_crash(const struct sim_disk *disk, enum sim_crash how, uint64_t seed);

/** Limit the used and free space on @disk together to @blocks of 4 KiB. */
void sim_disk_set_capacity(struct sim_disk *disk, uint64_t blocks);

/** Limit the free space on @disk to @blocks of 4 KiB. UINT64_MAX removes the limit. */
void sim_disk_set_space(struct sim_disk *disk, uint64_t blocks);

/** Make @disk report these numbers of inodes until it crashes. They limit nothing. */
void sim_disk_set_inodes(struct sim_disk *disk, uint64_t free_count, uint64_t total_count);

/** Return the number of linked files on @disk, not counting directories. */
size_t sim_disk_file_count(const struct sim_disk *disk);

/** Write the path of file @index to @path, and return the file's length. The order is stable. */
int64_t sim_disk_file(const struct sim_disk *disk, size_t index, struct bytes_mut path);

/** Like sim_disk_file() for the file after *@cursor, which starts at 0. Returns -1 at the end. */
int64_t sim_disk_next_file(const struct sim_disk *disk, size_t *cursor, struct bytes_mut path);

/** Flip @bit (0 to 7) at byte @position of @path, durably and silently. Return false if there is no
 * such byte. */
bool sim_disk_flip(struct sim_disk *disk, const char *path, int64_t position, uint32_t bit);

/** Truncate @path to @bytes, durably and silently. Return false if there is no such file. */
bool sim_disk_truncate(struct sim_disk *disk, const char *path, int64_t bytes);

/** Write @span at @position of @path, durably and silently. Return false if there is no such
 * file. */
bool sim_disk_poke(struct sim_disk *disk, const char *path, int64_t position, struct bytes span);

/**
 * Put a bad sector into the block at byte @position of @path. Return false if there is no such
 * byte. A file has at most one bad sector, which survives crashes.
 *
 * Reading the block fails. So does writing a part of it or truncating the file within it, because a
 * file system reads the block first. A buffered read gets EIO, and the other operations get each of
 * Linux's errors for a bad block in turn. Writing the whole block heals it, as on a disk that
 * remaps sectors. Mappings are not affected.
 */
bool sim_disk_break_sector(struct sim_disk *disk, const char *path, int64_t position);

/** Make the bad sector of @path, which must exist, readable again. */
void sim_disk_heal_sector(struct sim_disk *disk, const char *path);

/** Return whether @path has changes that a crash may lose. */
bool sim_disk_is_dirty(const struct sim_disk *disk, const char *path);

/* -- Recording -- */

/** Save a snapshot now (event 0) and after every later event. */
void sim_record_start(struct sim_disk *disk);

/** Stop saving snapshots. Existing ones remain until sim_disk_destroy(). */
void sim_record_stop(struct sim_disk *disk);

/** Attach @mark, such as the number of acknowledged appends, to the current and later events. The
 * image for event k reports the last mark set before event k + 1. */
void sim_record_mark(struct sim_disk *disk, uint64_t mark);

/** Return the number of snapshots. */
size_t sim_record_count(const struct sim_disk *disk);

/** Return the image of a crash between event @index and the next, and the mark at that point. Free
 * the image with sim_disk_destroy(). */
struct sim_disk *sim_record_image(const struct sim_disk *disk,
                                  size_t index,
                                  enum sim_crash how,
                                  uint64_t seed,
                                  uint64_t *ret_mark);

/** Return a description of event @index, such as "write 'wal/0' 4096+8192 durable". @disk owns the
 * string. */
const char *sim_record_text(const struct sim_disk *disk, size_t index);

/* -- For sim_io: errors are errno values, and files are identified by number -- */

#define SIM_NO_FILE UINT32_MAX

int disk_find(const struct sim_disk *disk, const char *path, uint32_t *ret_number);
int disk_make(struct sim_disk *disk, const char *path, bool is_dir, uint32_t *ret_number);
int disk_rename(struct sim_disk *disk, const char *from, const char *to);
int disk_remove(struct sim_disk *disk, const char *path);
int disk_sync_dir(struct sim_disk *disk, const char *path);
bool disk_is_dir(const struct sim_disk *disk, uint32_t number);
int64_t disk_bytes(const struct sim_disk *disk, uint32_t number);

/** Return the name of entry @index in directory @number, or NULL, and store its file number. */
const char *disk_name(const struct sim_disk *disk,
                      uint32_t number,
                      size_t index,
                      uint32_t *ret_number);

/** Count a handle opened or closed on file @number. */
void disk_open(struct sim_disk *disk, uint32_t number);
void disk_close(struct sim_disk *disk, uint32_t number);

/** Return whether the file is open exactly once. */
bool disk_is_open_once(const struct sim_disk *disk, uint32_t number);

/** Acquire or release the lock on file @number. disk_lock() returns false if it is held. */
bool disk_lock(struct sim_disk *disk, uint32_t number);
void disk_unlock(struct sim_disk *disk, uint32_t number);

size_t disk_read(const struct sim_disk *disk,
                 uint32_t number,
                 int64_t position,
                 struct bytes_mut span);

/** Read bypassing the page cache, so that data dropped by a failed sync is missing. */
size_t disk_read_direct(const struct sim_disk *disk,
                        uint32_t number,
                        int64_t position,
                        struct bytes_mut span);

/** Return whether a read or write of @count bytes at @position must read a bad sector. */
bool disk_reads_bad_sector(const struct sim_disk *disk,
                           uint32_t number,
                           bool is_write,
                           int64_t position,
                           size_t count);

/** Return how many of @count bytes at @position fit on the disk. */
size_t disk_space(const struct sim_disk *disk, uint32_t number, int64_t position, size_t count);
uint64_t disk_blocks_free(const struct sim_disk *disk);

/** Start a write. The caller must pass the result to disk_write_end(). */
struct sim_write *disk_write_begin(struct sim_disk *disk,
                                   uint32_t number,
                                   int64_t position,
                                   struct bytes span,
                                   bool is_durable);

/** Complete and release @write. Only its first @count bytes are stored; 0 is a lost write. */
void disk_write_end(struct sim_disk *disk, uint32_t number, struct sim_write *write, size_t count);

/** Return whether the buffer @data is unchanged since @write started. */
bool disk_write_is_unchanged(const struct sim_write *write, const uint8_t *data);

/** Return a marker for the writes to file @number that a sync starting now covers. */
uint64_t disk_sync_begin(const struct sim_disk *disk, uint32_t number);

/** Complete a sync, making the writes up to @point durable. If @is_lost, drop them instead while
 * leaving them visible to cached reads, as a failed fsync does. */
void disk_sync_end(struct sim_disk *disk, uint32_t number, uint64_t point, bool is_lost);

void disk_set_bytes(struct sim_disk *disk, uint32_t number, int64_t bytes);
void disk_reserve(struct sim_disk *disk, uint32_t number, int64_t bytes);
