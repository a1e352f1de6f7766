/* SPDX-License-Identifier: Apache-2.0 */
#include "segment/file_write.h"

#include <errno.h>
#include <stdio.h>

#include "io/mirror.h"
#include "segment/writer.h"

static enum pyr_err write_run(struct io_task *task, struct pyr_error *reterr)
{
    struct file_write *write = container_of(task, struct file_write, task);
    char path[PATH_BYTES_MAX];
    struct io_stat stat;
    int error = 0;
    if (write->creates_dir) {
        error = io_create_dir(write->io, write->dir);
        segment_path_join(path, write->dir, write->name);
        write->is_new = io_stat(write->io, path, &stat) != 0;
    }
    const struct bytes data = {write->data, write->count};
    enum pyr_err err;
    if (error != 0 && error != EEXIST) {
        err = err_set_errno(reterr, error, "create directory '%s'", write->dir);
    } else if (write->is_mirrored) {
        const struct io_mirror mirror = {.io = write->io, .dir = write->dir, .name = write->name};
        err = io_mirror_write(&mirror, data, reterr);
    } else {
        err = segment_file_replace(write->io, write->dir, write->name, data, reterr);
    }
    write->retry_ns = err == PYR_OK ? 0 : io_now_mono_ns(write->io) + DISK_FULL_RETRY_NS;
    return err;
}

enum pyr_err file_write_poll(struct file_write **slot,
                             const struct file_write_options *options,
                             struct bytes data,
                             struct pyr_error *reterr)
{
    struct io *io = io_loop_io(options->loop);
    struct file_write *write = *slot;
    bool is_same = write && strcmp(write->name, options->name) == 0 &&
                   bytes_equal(data, (struct bytes){write->data, write->count});
    if (!is_same && !file_write_is_running(write)) {
        file_write_free(slot);
        write = io_alloc(io, sizeof *write + data.count, alignof(struct file_write));
        if (!write) {
            return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory writing '%s/%s'", options->dir,
                           options->name);
        }
        write->task =
            (struct io_task){.job.ctx = options->ctx, .run = write_run, .done = options->done};
        write->io = io;
        (void)snprintf(write->dir, sizeof write->dir, "%s", options->dir);
        (void)snprintf(write->name, sizeof write->name, "%s", options->name);
        write->creates_dir = options->creates_dir;
        write->is_mirrored = options->is_mirrored;
        write->count = data.count;
        memcpy(write->data, data.data, data.count);
        *slot = write;
        io_task_start(options->loop, &write->task);
    }
    enum pyr_err err = io_task_result(&write->task, reterr);
    if (!write->task.is_running && io_now_mono_ns(io) >= write->retry_ns) {
        file_write_free(slot);
    }
    return err;
}

void file_write_free(struct file_write **slot)
{
    if (*slot) {
        io_task_wait(&(*slot)->task);
        io_free((*slot)->io, *slot);
        *slot = nullptr;
    }
}
