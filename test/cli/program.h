/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Helpers that run the real executables and capture their output.
 */
#pragma once

#include <stddef.h>
#include <sys/types.h>

/* Enough for a help text or a report. */
enum { PROGRAM_TEXT_BYTES = 1 << 17 };

/* The result of a finished program. */
struct program {
    int status; /* Exit status, or 128 plus the signal that ended it. */
    char out[PROGRAM_TEXT_BYTES];
    char err[PROGRAM_TEXT_BYTES];
};

/** Run the command line @words to completion. Fails the test if it cannot start. The caller must
 * free the result. */
struct program *program_run(const char *const *words);

/** Start @words with its stdout on a pipe, whose read end is stored in *@ret_fd. The caller must
 * call program_wait. */
pid_t program_start(const char *const *words, int *ret_fd);

/** Wait for @child and return its status as in struct program. */
int program_wait(pid_t child);

#define PROGRAM(...) program_run((const char *const[]){__VA_ARGS__, nullptr})

/** Check that @text, which may be NULL, contains @part. */
void check_contains(const char *text, const char *part);

/** Check that @program exited with @status, and free it. Its stderr must contain @message, or be
 * empty if @message is. */
void check_end(struct program *program, int status, const char *message);

/** Return the text of the file @path, which the caller must free, or NULL if it does not exist. */
char *file_read(const char *path);

/** Replace the file @path with @text. */
void file_write(const char *path, const char *text);
