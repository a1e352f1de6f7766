/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/http_worker.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "cli/data/sql.h"
#include "schema/parse/check.h"
#include "server/process/sandbox.h"

enum pyr_err http_worker_read_job(struct worker_header *ret_header,
                                  struct bytes *ret_job,
                                  struct pyr_error *reterr)
{
    uint8_t *data = nullptr;

    if (fread(ret_header, sizeof *ret_header, 1, stdin) == 1 &&
        ret_header->job_bytes <= SCHEMA_JOB_BYTES_MAX) {
        data = calloc(1, ret_header->job_bytes + 1);
    }
    if (!data || fread(data, 1, ret_header->job_bytes, stdin) != ret_header->job_bytes) {
        free(data);
        err_fill(reterr, PYR_ERR_IO, "the worker cannot read its job from the node");
        return PYR_ERR_IO;
    }
    *ret_job = (struct bytes){data, ret_header->job_bytes};
    return PYR_OK;
}

/* Loading libprotobuf takes longer than most jobs. */
static bool needs_protobuf(struct bytes job)
{
    return memmem(job.data, job.count, "\"PROTOBUF\"", strlen("\"PROTOBUF\"")) != nullptr;
}

static enum pyr_err check_schema(struct outbuf *result, struct pyr_error *reterr)
{
    const struct io_options io_options = {.backend = IO_BACKEND_POSIX, .without_jobs = true};
    struct check_options options = {.io = nullptr};
    struct worker_header header;
    struct sandbox sandbox;
    struct bytes job;

    TRY(http_worker_read_job(&header, &job, reterr));
    TRY(io_create(&io_options, &options.io, reterr));
    uint64_t free_bytes = header.memory_bytes - MIN(job.count, header.memory_bytes / 2);
    options.memory_bytes = free_bytes / 3;
    options.compile_protobuf = needs_protobuf(job) ? schema_load_protobuf() : nullptr;
    *result = (struct outbuf){.io = options.io, .bytes_max = SCHEMA_RESULT_BYTES_MAX};
    TRY(sandbox_enter(STDERR_FILENO + 1, &sandbox, reterr));
    TRY(sandbox_seal(&sandbox, free_bytes, reterr));
    return schema_check(&options, job, result, reterr);
}

[[noreturn]] void http_worker_run(const char *name)
{
    struct pyr_error outcome = {.code = PYR_OK};
    struct outbuf result = {.count = 0};

    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (strcmp(name, "sql") == 0) {
        sql_worker_run();
    }
    (void)prctl(PR_SET_NAME, "pyr-schema");
    outcome.code = check_schema(&result, &outcome);
    (void)fwrite(&outcome, sizeof outcome, 1, stdout);
    (void)fwrite(outbuf_bytes(&result).data, 1, outcome.code == PYR_OK ? result.count : 0, stdout);
    (void)fflush(stdout);
    _exit(EXIT_SUCCESS);
}
