/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The state of `struct offsets`, which offsets.c maintains and offsets_write.c reads.
 */
#pragma once

#include "group/pending.h"
#include "io/budget.h"

enum {
    ROW_VERSION = 1,
    ROW_EPOCH_POSITION = 1 + 8,
    ROW_VALUE_BYTES_MIN = ROW_EPOCH_POSITION + 4,
};

/* The record header that holds the account which is charged for the record, and may
 * continue with its name. */
#define OWNER_HEADER "owner"

struct offsets {
    struct io *io;
    struct kv_map rows; /* The version of an entry is its owner. */
    struct kv_map groups;
    struct kv_map idle;
    struct pending_offsets pending;
    int64_t offset_end;
    bool has_failed;
};

/* A group's entry in `groups`. */
struct group_summary {
    uint32_t rows; /* Includes the pending offsets. */
    uint64_t owner;
    int64_t time_ms; /* The time of the group's last write. */
};

struct charge {
    uint64_t account;
    enum memory_use use;
    size_t bytes;
};

/* -- offsets.c -- */

/** Return whether @name is a valid name for a group. */
bool offsets_is_group_name(struct bytes name);

/** Return the summary of @group, which is all zeros if the group does not exist. */
struct group_summary offsets_find_summary(const struct offsets *offsets, struct bytes group);

/** Return the bytes that are charged for a committed offset, or for a share partition's state. */
size_t offsets_row_bytes(size_t key_bytes, size_t value_bytes, bool is_share);

/** Return the charge for the valid @row, including the copy of the members that a leader loads. */
struct charge offsets_row_charge(const struct kv_view *row);

/** Return the charge for the entries of @group in `groups` and `idle`. */
struct charge offsets_summary_charge(struct bytes group, struct group_summary summary);
