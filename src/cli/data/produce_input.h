/* SPDX-License-Identifier: Apache-2.0 */
/*
 * cli/data/produce_input - what `pyralog produce` reads: files one after the other, or stdin.
 *
 * All files are opened before the first is read, so that a slip in the last name does not leave
 * half of the work done. How far it is stands in one line on the terminal, if that is not where the
 * input comes from, and goes away at the end. A signal ends the input where it is.
 *
 * Threads: one.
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
    size_t file;          /* That is read. */
    uint64_t bytes;       /* Read so far, */
    uint64_t bytes_total; /* of so many; 0: nobody knows. */
    uint64_t start_ns;
    uint64_t shown_ns; /* When it was said last how far it is; 0: never. */
    bool is_live;      /* There is a terminal for that. */
};

/** Open the files at @paths, @count of them; stdin if there are none, and for "-". Keeps
 * @interrupt. Gives: input_close. */
MUST_CHECK enum pyr_err input_open(struct io *io,
                                   const struct interrupt *interrupt,
                                   const char *const *paths,
                                   size_t count,
                                   struct input *ret_input,
                                   struct pyr_error *reterr);

/** Close what is open, and wipe the line away. */
void input_close(struct input *input);

/** Read up to @room.count bytes of the file at hand to @room, waiting for the first; *@ret_count is
 * 0 at its end, and the next read is of the next file. After a signal nothing more comes. */
MUST_CHECK enum pyr_err input_read(struct input *input,
                                   struct bytes_mut room,
                                   size_t *ret_count,
                                   struct pyr_error *reterr);

/** Return whether all files were read, or a signal came. */
bool input_is_over(const struct input *input);

/** Return whether a read would not wait. */
bool input_is_ready(const struct input *input);

/** Return how much too early the line behind @lines is for @rate lines a second (0: for any), so
 * that a wait is worth it. */
uint64_t input_early_ns(const struct input *input, uint64_t lines, int64_t rate);

/** Wait for @ns, and say how far it is. */
void input_rest(struct input *input, uint64_t lines, uint64_t ns);

/** Say how far it is, if that is due: @lines were read. */
void input_show(struct input *input, uint64_t lines);

#endif /* DATA_PRODUCE_INPUT_H */
