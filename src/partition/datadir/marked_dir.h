/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A directory that one process owns: it has a lock file, and a mirrored marker file that says what
 * the directory is. A marker file consists of lines "<key> <value>", the last of which is a
 * checksum.
 *
 * Threads: the opening thread. The functions that take a path block.
 */
#pragma once

#include "io/io.h"

#define DIR_LOCK_NAME        "lock"
#define DIR_MARKER_BYTES_MAX 1024

enum dir_content {
    CONTENT_EMPTY, /* Nothing, or only what an interrupted first open left. */
    CONTENT_MARKED,
    CONTENT_FOREIGN,
};

/** Check that the directory @path is usable, creating it unless @must_exist is set. */
enum pyr_err marked_dir_check(struct io *io,
                              const char *path,
                              bool must_exist,
                              struct pyr_error *reterr);

/** Find out whether the directory @path has the marker file @marker_name, or anything else. */
enum pyr_err marked_dir_read_content(struct io *io,
                                     const char *path,
                                     const char *marker_name,
                                     enum dir_content *ret_content,
                                     struct pyr_error *reterr);

/** Lock the directory @path. If another process holds the lock, wait for up to a second on @loop.
 * The caller must close *@ret_lock. */
enum pyr_err marked_dir_lock(struct io_loop *loop,
                             const char *path,
                             struct io_file **ret_lock,
                             struct pyr_error *reterr);

/** If the line at *@cursor starts with "@key ", return the rest of it and advance *@cursor to the
 * next line. Otherwise return NULL. */
const char *marker_line_value(char **cursor, const char *key);

/** Parse the decimal number @text. Returns false if @text is NULL or invalid. */
bool marker_number_parse(const char *text, uint32_t *ret_number);

/** Return whether the last line of @text is "check <crc of what is before it>". */
bool marker_checksum_matches(const char *text, size_t bytes);

/** Append that line to the string @text, which has DIR_MARKER_BYTES_MAX bytes. Return the whole
 * text. */
struct bytes marker_add_checksum(char *text);
