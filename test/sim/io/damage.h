/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Random disk damage, shared by the replica simulator and the cluster simulator. Each simulator
 * decides for itself when a cluster can survive the damage.
 */
#pragma once

#include "base/limits.h"
#include "base/prng.h"
#include "sim/io/io.h"

/* The place of a flipped bit. */
struct sim_flip {
    char path[PATH_BYTES_MAX];
    int64_t position;
};

/** Flip a random bit in a random file of @disk, and store its place in @ret_flip. Returns false if
 * the chosen file is empty. */
bool sim_damage_flip(struct sim_disk *disk, struct prng *prng, struct sim_flip *ret_flip);

/** Return a rule that gives one of the next few writes the @effect. @log_name is a part of the path
 * of every log directory, and must stay valid as long as the rule. */
struct sim_fault sim_damage_bad_write(struct prng *prng,
                                      enum sim_effect effect,
                                      const char *log_name);

/** Delete the WAL files on @disk. After a clean stop, that costs only their copies of old records,
 * which later writes would overwrite too. */
void sim_damage_delete_wal(struct sim_disk *disk);

/** Return the size of @path without its trailing zeros, which may be unused. */
int64_t sim_damage_used_bytes(struct sim_disk *disk, const char *path);

/** Return the contents of @path, or no data if it does not exist. The caller must free() them. */
struct bytes_mut sim_damage_read(struct sim_disk *disk, const char *path);

/** Delete the file or empty directory @path durably, if it exists. */
void sim_damage_delete(struct sim_disk *disk, const char *path);

/** Delete @path and everything below it durably, if it exists. */
void sim_damage_delete_tree(struct sim_disk *disk, const char *path);

/** Delete all files of the segment whose .log is @path, except for second copies. */
void sim_damage_delete_segment(struct sim_disk *disk, const char *path);

/** Delete the directory of the log that has the file @path. */
void sim_damage_delete_parent(struct sim_disk *disk, const char *path);

/** Replace the bad sector of @path with zeros, as ddrescue does. Return whether there was one. */
bool sim_damage_rescue(struct sim_disk *disk, const char *path);
