/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Test helpers that are the same for every I/O backend.
 */
#include "backend.h"

#include <stdio.h>

#include "base/limits.h"
#include "lib/case.h"

const char *backend_path(const char *dir, const char *name)
{
    static char paths[4][PATH_BYTES_MAX];
    static size_t turn;

    char *path = paths[turn++ % 4];
    int count = snprintf(path, PATH_BYTES_MAX, "%s/%s", dir, name);
    CHECK(count > 0 && count < PATH_BYTES_MAX);
    return path;
}

struct io_loop *backend_loop(struct io *io, const struct backend_options *options)
{
    struct io_loop *loop = nullptr;
    struct io_loop_options loop_options = {.ops_max = 8,
                                           .helps_while_waiting = options->helps_while_waiting};

    CHECK_INT(io_loop_create(io, &loop_options, &loop), 0);
    CHECK(loop);
    return loop;
}

void backend_drain(struct io_loop *loop)
{
    while (io_loop_pending(loop) > 0) {
        io_loop_wait(loop, IO_TIME_NEVER);
        (void)io_loop_dispatch(loop);
    }
}

struct file_case file_case_create(const struct backend_options *options)
{
    struct file_case fixture = {.io = backend_create(options)};
    fixture.loop = backend_loop(fixture.io, options);
    const char *path = backend_path(backend_dir(fixture.io), "a");
    uint32_t flags = IO_OPEN_READ | IO_OPEN_WRITE | IO_OPEN_CREATE;
    CHECK_INT(io_open(fixture.io, path, flags, &fixture.file), 0);
    fixture.data = io_alloc(fixture.io, (size_t)256 * BLOCK_BYTES, BLOCK_BYTES);
    CHECK(fixture.data);
    return fixture;
}

void file_case_destroy(struct file_case *fixture)
{
    CHECK_INT(io_loop_pending(fixture->loop), 0);
    io_close(fixture->io, fixture->file);
    io_loop_destroy(fixture->loop);
    io_free(fixture->io, fixture->data);
    io_destroy(fixture->io);
}

struct io *backend_create_real(enum io_backend backend, const struct backend_options *options)
{
    struct io *io = nullptr;
    struct pyr_error error = {0};
    struct io_options io_options = {.backend = backend,
                                    .job_threads = 2,
                                    .seed = 1,
                                    .without_direct = options->without_direct,
                                    .without_dsync = options->without_dsync,
                                    .block_bytes = options->block_bytes};

    enum pyr_err err = io_create(&io_options, &io, &error);
    if (err == PYR_ERR_UNSUPPORTED) {
        case_skip(error.message);
    }
    CHECK_INT(err, PYR_OK);
    return io;
}
