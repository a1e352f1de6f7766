/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Input of `pyralog produce`: a sequence of files, or stdin.
 *
 * All files are opened up front, so that a mistyped name fails before anything is appended. A
 * progress line is shown if stderr is a terminal and the input is not. A signal ends the input.
 *
 * Threads: single-threaded.
 */
#ifndef DATA_PRODUCE_INPUT_H
#define DATA_PRODUCE_INPUT_H

#include "cli/common/args.h"
#include "cli/common/interrupt.h"
#include "io/io.h"

struct input {
    struct io *io; /* For the clock. */
    const struct interrupt *interrupt;
    int files[ARGS_OPERANDS_MAX];
    size_t file_count;
    size_t file;          /* Index of the current file. */
    uint64_t bytes;       /* Bytes read so far. */
    uint64_t bytes_total; /* 0 if unknown. */
    uint64_t start_ns;
    uint64_t shown_ns; /* Time of the last progress update; 0 if none. */
    bool is_live;      /* Whether to show progress. */
};

/** Open the @count files in @paths; "-" or an empty list means stdin. @interrupt must stay valid
 * until the caller calls input_close. */
MUST_CHECK enum pyr_err input_open(struct io *io,
                                   const struct interrupt *interrupt,
                                   const char *const *paths,
                                   size_t count,
                                   struct input *ret_input,
                                   struct pyr_error *reterr);

/** Close the files and erase the progress line. */
void input_close(struct input *input);

/** Read from the current file into @buffer, blocking until data arrives. At end of file, sets
 * *@ret_count to 0 and advances to the next file. Reads nothing after a signal. */
MUST_CHECK enum pyr_err input_read(struct input *input,
                                   struct bytes_mut buffer,
                                   size_t *ret_count,
                                   struct pyr_error *reterr);

/** Return whether all files were read, or a signal came. */
bool input_is_over(const struct input *input);

/** Return whether a read would not block. */
bool input_is_ready(const struct input *input);

/** Return how long to wait after @lines lines to stay at @rate lines per second. Returns 0 if the
 * wait is negligible or @rate is 0. */
uint64_t input_throttle_ns(const struct input *input, uint64_t lines, int64_t rate);

/** Update the progress line and sleep for @ns. */
void input_sleep(struct input *input, uint64_t lines, uint64_t ns);

/** Update the progress line with @lines, if an update is due. */
void input_show_progress(struct input *input, uint64_t lines);

#endif /* DATA_PRODUCE_INPUT_H */
