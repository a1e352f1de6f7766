/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Internal structs of the virtual disk.
 *
 * Objects shared with snapshots (nodes, contents, name lists, pending entries) are
 * reference-counted and copied on write. Open and lock state belongs to one disk and is not copied.
 */
#pragma once

#include "sim/io/disk.h"
#include "sim/io/file_content.h"

/* A write, stored as the new contents of the blocks that it touches. Shared. */
struct sim_write {
    uint32_t refs;
    bool is_durable;
    int64_t position;
    size_t count;
    size_t block_count;
    struct sim_block *blocks[];
};

/* One unflushed change to a file, in a list from newest to oldest. Shared. */
struct pending {
    uint32_t refs;
    bool is_certain;         /* A durable write, which survives any crash. */
    size_t depth;            /* Entries from here to the oldest, this one included. */
    uint64_t number;         /* Sequence number within the file. */
    struct sim_write *write; /* Or NULL for a change of length. */
    int64_t bytes;           /* The new length. */
    struct pending *older;
};

/* A file name. Shared. */
struct name_text {
    uint32_t refs;
    char text[];
};

struct name_row {
    struct name_text *name;
    uint32_t number;
};

/* The sorted entries of one directory. Shared. */
struct names {
    uint32_t refs;
    size_t count;
    struct name_row rows[];
};

/* A file or directory (an inode). Shared. */
struct node {
    uint32_t refs;
    bool is_dir;
    /* An injected fault made durable and cached differ beyond the pending changes. */
    bool has_lost;

    /* For a file. */
    struct sim_content *durable;
    struct sim_content *cached;
    struct pending *pending;
    struct pending *flights; /* Writes that have not completed. */
    uint64_t pending_count;  /* Total entries ever added. */
    int64_t bad_block_end;   /* The end of the block with a bad sector, or 0. */

    /* For a directory. */
    struct names *names_durable;
    struct names *names_cached;
};

/* One unflushed directory change. `from` is empty for a create, and `to` for a remove. */
struct change {
    uint32_t number;
    uint32_t from_dir;
    uint32_t to_dir;
    struct name_text *from;
    struct name_text *to;
};

struct live {
    uint32_t links; /* Names in the cached state. */
    uint32_t opens;
    bool is_locked;
};

struct snapshot {
    struct sim_disk *disk;
    uint64_t mark;
    char text[96];
};

struct sim_disk {
    size_t node_count;
    size_t node_capacity;
    struct node **nodes; /* By number; NULL for deleted files. The root is 0. */
    struct live *live;   /* By number. */
    bool reuses_numbers; /* Keeps the arrays short, because each write adds up the used space. */
    size_t change_count;
    struct change *changes; /* Oldest first. */
    uint64_t blocks_max;
    uint64_t free_inodes;
    uint64_t total_inodes;

    bool is_recording;
    size_t snapshot_count;
    size_t snapshot_capacity;
    struct snapshot *snapshots;
};

/* Return @memory, or abort if it is NULL. */
void *sim_must(void *memory);

struct node *node_create(bool is_dir);
void node_unref(struct node *node);
/* Return node @number for modification, copying it first if it is shared. */
struct node *node_own(struct sim_disk *disk, uint32_t number);
/* Add @node, taking over one reference, and return its number. */
uint32_t node_add(struct sim_disk *disk, struct node *node);

struct name_text *name_create(const char *text, size_t count);
struct name_text *name_ref(struct name_text *name);
void name_unref(struct name_text *name);
struct names *names_ref(struct names *names);
void names_unref(struct names *names);
/* Return the file number for the name @text, or SIM_NO_FILE. */
uint32_t names_find(const struct names *names, const char *text, size_t count);
/* Replace *@names with a list that maps @name to @number. SIM_NO_FILE removes the name. */
void names_set(struct names **names, struct name_text *name, uint32_t number);

void pending_ref_all(struct node *node);
void pending_unref(struct pending *pending);
void write_unref(struct sim_write *write);
/* Return the mask of sectors that @write touches in its block @block. */
uint32_t write_mask(const struct sim_write *write, size_t block);
/* Return the list as an array, oldest first. The caller must free() it. */
struct pending **pending_array(struct pending *newest, size_t *ret_count);
/* Apply all of @entry to *@content. */
void pending_apply(struct sim_content **content, const struct pending *entry);

/* Apply a change to the durable names. */
void change_apply(struct sim_disk *disk, const struct change *change);
void change_free(struct change *change);
/* Return whether two changes affect the same name. */
bool changes_conflict(const struct change *one, const struct change *two);
/* Recompute every node's link count from the cached names. */
void live_count(struct sim_disk *disk);

/* Save a snapshot if the disk is recording. */
void record_event(struct sim_disk *disk, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void record_free(struct sim_disk *disk);
