/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Input of `pyralog produce` and `kv import`: a sequence of files, or stdin, split into lines.
 *
 * All files are opened up front, so that a mistyped name fails before anything is appended. A
 * progress line is shown if stderr is a terminal and the input is not. A signal ends the input.
 *
 * Threads: single-threaded.
 */
#pragma once

#include "cli/common/session.h"
#include "io/io.h"

enum { INPUT_READ_BYTES = 1 << 17 };

struct input {
    /* The caller sets these three fields before input_open, and zeroes the others. */
    const struct cli_session *session;
    struct bytes delimiter; /* Ends a line. If it is empty, each file is one line. */
    size_t line_bytes_max;

    uint64_t lines;   /* Lines that input_next has returned. */
    const char *unit; /* What messages call a line: "line" or "record". */
    uint8_t *buffer;
    struct bytes rest; /* The part of `buffer` that input_next has not returned. */
    size_t scanned;    /* No delimiter starts in this many first bytes of `rest`. */
    bool is_file_end;  /* `rest` is the end of a file. */
    int files[ARGS_OPERANDS_MAX];
    size_t file_count;
    size_t file;          /* Index of the current file. */
    uint64_t bytes;       /* Bytes read so far. */
    uint64_t bytes_total; /* 0 if unknown. */
    uint64_t start_ns;
    uint64_t shown_ns; /* Time of the last progress update; 0 if none. */
    bool is_live;      /* Whether to show progress. */
};

/** Open the files that the operands after the first one name; "-" or none means stdin. The caller
 * must have called cli_catch_interrupt, and must call input_close even after an error. */
enum pyr_err input_open(struct input *input, struct pyr_error *reterr);

/** Close the files and erase the progress line. */
void input_close(struct input *input);

/** Read more input, blocking until data or a signal arrives. This invalidates the lines returned so
 * far. Returns PYR_ERR_TOO_LARGE if a line is too long. */
enum pyr_err input_read(struct input *input, struct pyr_error *reterr);

/** Return the next line without its delimiter, or false if the caller must call input_read. */
bool input_next(struct input *input, struct bytes *ret_line);

/** Return whether all files were read, or a signal came. */
bool input_is_over(const struct input *input);

/** Return whether a read would not block. */
bool input_is_ready(const struct input *input);

/** Return how long to wait before the next line to stay at @rate lines per second. Returns 0 if the
 * wait is negligible or @rate is 0. */
uint64_t input_throttle_ns(const struct input *input, int64_t rate);

/** Update the progress line and sleep for @ns. */
void input_sleep(struct input *input, uint64_t ns);
