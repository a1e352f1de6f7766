/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hooks through which the shared I/O tests use the backend under test.
 *
 * The same tests (test_files.c, test_loop.c) are linked into one program per backend; only
 * backend_<name>.c differs. Any difference in behavior between backends fails a test.
 */
#pragma once

#include "io/io.h"

/* Optional settings for a test's I/O environment. */
struct backend_options {
    bool without_direct;
    bool without_dsync;
    uint32_t block_bytes;
    bool helps_while_waiting; /* For backend_loop. */
};

/** Create an environment of the implementation under test. */
struct io *backend_create(const struct backend_options *options);

/** Return an empty directory in @io. The caller must not free the string. */
const char *backend_dir(struct io *io);

/** Return the path of @name below @dir, in one of a few rotating buffers. */
const char *backend_path(const char *dir, const char *name);

/** Create an event loop on @io. */
struct io_loop *backend_loop(struct io *io, const struct backend_options *options);

/** Wait and dispatch until nothing is pending on @loop. */
void backend_drain(struct io_loop *loop);

/* Under the thread sanitizer a forked child may not start threads. */
#ifdef PYR_THREAD_SANITIZER
#define BACKEND_CAN_FORK false
#else
#define BACKEND_CAN_FORK true
#endif

/** Return whether this implementation runs jobs and loops on real threads. */
bool backend_is_real(void);

/* An event loop, an empty file and a buffer. */
struct file_case {
    struct io *io;
    struct io_loop *loop;
    struct io_file *file;
    uint8_t *data;
};

/** Create the fixture, with a buffer of 256 blocks. */
struct file_case file_case_create(const struct backend_options *options);

/** Check that no operation is pending, and free @fixture. */
void file_case_destroy(struct file_case *fixture);

/** Create an environment of a real @backend, or skip the test if the host lacks it. */
struct io *backend_create_real(enum io_backend backend, const struct backend_options *options);
