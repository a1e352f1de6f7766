/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks Kafka compatibility with an independent Python reader, written only from Kafka's format
 * documentation.
 */
#include <stdio.h>
#include <sys/stat.h>

#include "lib/case.h"
#include "log_case.h"
#include "unit/io/backend.h"

/* Run the reader on @dir. Returns its exit status, and its output in @text. */
static int run_reader(const char *dir, char *text, size_t capacity)
{
    char command[1024];
    const char *program = getenv("PYRALOG_JUDGE");
    if (!program) {
        case_skip("PYRALOG_JUDGE does not name the program");
    }
    (void)snprintf(command, sizeof command, "python3 '%s' '%s'", program, dir);
    FILE *pipe = popen(command, "r");
    assert_non_null(pipe);
    size_t count = fread(text, 1, capacity - 1, pipe);
    text[count] = '\0';
    return pclose(pipe);
}

/* Also checks that the reader rejects a corrupted index. */
SLOW_TEST(segment_format, is_accepted_by_an_independent_kafka_reader)
{
    struct io *io = backend_create(&(struct backend_options){0});
    char dir[PATH_BYTES_MAX]; /* On the stack, so that skipping the test leaks nothing. */
    char index[PATH_BYTES_MAX];
    struct stat stat_of;
    char text[512];
    struct log_case log;
    (void)snprintf(dir, sizeof dir, "%s", backend_path(backend_dir(io), "topic-0"));
    log_case_init(&log, io, dir, 40000);
    if (stat(dir, &stat_of) != 0) {
        io_destroy(io);
        case_skip("this implementation has no real files");
    }
    CHECK_INT(log_case_open(&log), PYR_OK);
    log.value_bytes = 300;
    CHECK_INT(log_case_append(&log, 60), PYR_OK);
    log.epoch = 2;
    log.timestamp_ms = 500; /* Timestamps go backward. */
    CHECK_INT(log_case_append(&log, 60), PYR_OK);
    log.timestamp_ms = 90000;
    CHECK_INT(log_case_append(&log, 60), PYR_OK);
    CHECK_INT(log_case_sync(&log), PYR_OK);
    (void)snprintf(index, sizeof index, "%s", log_case_path(&log, 0, SEGMENT_KIND_INDEX));
    log_case_close(&log);

    int status = run_reader(dir, text, sizeof text);
    print_message("reader: %s", text);
    CHECK_INT(status, 0);
    CHECK(strstr(text, "180 batches"));
    CHECK(strstr(text, "end 540"));
    log_case_poke(io, index, 12, (struct bytes){(const uint8_t *)"\0\0\1", 3});
    CHECK(run_reader(dir, text, sizeof text) != 0);

    io_destroy(io);
}
