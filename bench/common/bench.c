/* SPDX-License-Identifier: Apache-2.0 */
#include "common/bench.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/json.h"
#include "base/limits.h"
#include "base/parse.h"
#include "base/prng.h"
#include "base/strbuf.h"
#include "io/io.h"

enum { LINE_BYTES_MAX = 2048, OPEN_DIRS = 16, EXIT_USAGE = 2 };

#define NS_PER_SECOND_F 1e9
#define NS_A_US         1e3

#define PROFILER_VARIABLE "PYRALOG_BENCH_PROFILER"

#define WARM_NAME        "warm"
#define WARM_PIECE_BYTES ((size_t)1 << 20)

/* Return VALUE if @argument is "@name=VALUE", otherwise NULL. */
static const char *option_value(const char *argument, const char *name)
{
    size_t count = strlen(name);
    if (strncmp(argument, name, count) != 0 || argument[count] != '=') {
        return nullptr;
    }
    return argument + count + 1;
}

static int usage(const char *program)
{
    (void)fprintf(stderr, "usage: %s [--case=NAME] [--dir=PATH] [--seconds=N] [--list]\n", program);
    return EXIT_USAGE;
}

static double seconds_of(const char *text)
{
    int64_t seconds = 0;
    struct pyr_error error;
    bench_must(parse_number(text, (struct parse_range){.min = 1, .max = 3600}, &seconds, &error),
               &error, "--seconds");
    return (double)seconds;
}

static int run_cases(const struct bench_options *options,
                     const char *wanted,
                     const struct bench_case *cases,
                     size_t case_count)
{
    size_t run_count = 0;
    for (size_t index = 0; index < case_count; index++) {
        if (!wanted || strcmp(cases[index].name, wanted) == 0) {
            cases[index].run(cases[index].name, options);
            run_count++;
        }
    }
    if (run_count == 0) {
        (void)fprintf(stderr, "--case: there is no case '%s', see --list\n", wanted);
        return EXIT_USAGE;
    }
    return 0;
}

/* Parse one argument into @options or @wanted; return false if it is unknown. */
static bool read_argument(const char *argument, struct bench_options *options, const char **wanted)
{
    const char *value = option_value(argument, "--case");
    if (value) {
        *wanted = value;
        return true;
    }
    value = option_value(argument, "--dir");
    if (value) {
        options->dir = value;
        return true;
    }
    value = option_value(argument, "--seconds");
    if (value) {
        options->seconds = seconds_of(value);
    }
    return value != nullptr;
}

int bench_main(int argument_count,
               char **arguments,
               const struct bench_case *cases,
               size_t case_count)
{
    struct bench_options options = {.dir = ".", .seconds = 2};
    const char *wanted = nullptr;
    if (argument_count == 2 && strcmp(arguments[1], "--list") == 0) {
        for (size_t row = 0; row < case_count; row++) {
            (void)puts(cases[row].name);
        }
        return 0;
    }
    for (int index = 1; index < argument_count; index++) {
        if (!read_argument(arguments[index], &options, &wanted)) {
            return usage(arguments[0]);
        }
    }
    return run_cases(&options, wanted, cases, case_count);
}

void bench_print(const struct bench_result *figure)
{
    ASSERT(figure->name);
    ASSERT(figure->unit);

    char line[LINE_BYTES_MAX];
    struct strbuf text = strbuf_of(line, sizeof line);
    strbuf_put(&text, "{\"case\":");
    json_put_string(&(struct json){.text = &text}, nullptr, bytes_of_text(figure->name));
    strbuf_format(&text, ",\"value\":%.6g,\"unit\":", figure->value);
    json_put_string(&(struct json){.text = &text}, nullptr, bytes_of_text(figure->unit));
    if (figure->sync) {
        strbuf_put(&text, ",\"sync\":");
        json_put_string(&(struct json){.text = &text}, nullptr, bytes_of_text(figure->sync));
    }
    if (figure->latency && figure->latency->count > 0) {
        strbuf_format(&text, ",\"p50\":%.4g,\"p99\":%.4g,\"p999\":%.4g,\"worst\":%.4g",
                      (double)histogram_percentile(figure->latency, 50) / NS_A_US,
                      (double)histogram_percentile(figure->latency, 99) / NS_A_US,
                      (double)histogram_percentile(figure->latency, 99.9) / NS_A_US,
                      (double)figure->latency->max / NS_A_US);
    }
    if (figure->against) {
        strbuf_put(&text, ",\"against\":");
        json_put_string(&(struct json){.text = &text}, nullptr, bytes_of_text(figure->against));
        strbuf_format(&text, ",\"against_value\":%.6g", figure->against_value);
    }
    strbuf_put(&text, "}");
    ASSERT(!text.is_truncated);
    (void)puts(line);
    (void)fflush(stdout);
}

uint64_t bench_now_ns(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * UINT64_C(1000000000) + (uint64_t)now.tv_nsec;
}

/* Send @command to the profiler that bench/run attached, if any. */
static void control_profiler(const char *command)
{
    const char *path = getenv(PROFILER_VARIABLE);
    int fd = path ? open(path, O_WRONLY | O_NONBLOCK | O_CLOEXEC) : -1;
    if (fd < 0) {
        return;
    }
    if (write(fd, command, strlen(command)) < 0) {
        bench_fail("write '%s': %s", path, strerror(errno));
    }
    (void)close(fd);
}

uint64_t bench_begin(void)
{
    control_profiler("enable\n");
    return bench_now_ns();
}

uint64_t bench_end(uint64_t begin_ns)
{
    uint64_t spent_ns = bench_now_ns() - begin_ns;
    control_profiler("disable\n");
    return spent_ns;
}

double bench_rate(uint64_t count, uint64_t ns)
{
    return ns == 0 ? 0.0 : (double)count * NS_PER_SECOND_F / (double)ns;
}

uint8_t *bench_memory(size_t bytes_count)
{
    bool is_large = bytes_count >= IO_LARGE_PAGE_BYTES / 2;
    size_t alignment = is_large ? IO_LARGE_PAGE_BYTES : BLOCK_BYTES;
    size_t whole = (size_t)align_up(bytes_count, alignment);
    void *memory = nullptr;
    if (posix_memalign(&memory, alignment, whole) != 0) {
        bench_fail("no memory for %zu bytes", bytes_count);
    }
    if (is_large) {
        (void)madvise(memory, whole, MADV_HUGEPAGE); /* Best effort. */
    }
    struct prng prng = prng_of(1, bytes_count);
    prng_fill(&prng, (struct bytes_mut){.data = memory, .count = bytes_count});
    return memory;
}

struct histogram *bench_histogram(void)
{
    struct histogram *histogram = calloc(1, sizeof *histogram);
    if (!histogram) {
        bench_fail("no memory for a histogram");
    }
    histogram_clear(histogram); /* Faults in the pages, which calloc may not have touched. */
    return histogram;
}

/* Write a file of @bytes_count bytes from @piece and remove it before it reaches the device. */
static void warm_page_cache(const struct bench_options *options,
                            const uint8_t *piece,
                            size_t bytes_count)
{
    char path[PATH_BYTES_MAX];
    bench_path(options, WARM_NAME, path, sizeof path);
    int fd = open(path, O_CREAT | O_TRUNC | O_WRONLY | O_CLOEXEC, 0600);
    if (fd < 0) {
        bench_fail("open '%s': %s", path, strerror(errno));
    }
    for (size_t done = 0; done < bytes_count; done += WARM_PIECE_BYTES) {
        if (write(fd, piece, WARM_PIECE_BYTES) != (ssize_t)WARM_PIECE_BYTES) {
            bench_fail("write '%s': %s", path, strerror(errno));
        }
    }
    (void)close(fd);
    bench_remove(options, WARM_NAME);
}

void bench_warm_memory(const struct bench_options *options, size_t bytes_count)
{
    ASSERT(bytes_count >= WARM_PIECE_BYTES);

    uint8_t *memory =
        mmap(nullptr, bytes_count, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (memory == MAP_FAILED) {
        bench_fail("no memory for %zu bytes", bytes_count);
    }
    /* Use huge pages, which come from a separate free list and are later split into small pages. */
    (void)madvise(memory, bytes_count, MADV_HUGEPAGE);
    memset(memory, 1, bytes_count);
    warm_page_cache(options, memory, bytes_count);
    (void)munmap(memory, bytes_count); /* Freed last, so that it is reused first. */
}

uint64_t bench_io_counter(const char *process, const char *label)
{
    char path[64];
    char text[512] = "";
    (void)snprintf(path, sizeof path, "/proc/%s/io", process);
    FILE *file = fopen(path, "re");
    if (!file) {
        bench_fail("open '%s': %s", path, strerror(errno));
    }
    text[fread(text, 1, sizeof text - 1, file)] = '\0';
    (void)fclose(file);
    const char *found = strstr(text, label);
    if (!found) {
        bench_fail("'%s' has no '%s'", path, label);
    }
    return strtoull(found + strlen(label), nullptr, 10);
}

void bench_path(const struct bench_options *options, const char *name, char *path, size_t bytes)
{
    int count = snprintf(path, bytes, "%s/%s", options->dir, name);
    if (count < 0 || (size_t)count >= bytes) {
        bench_fail("--dir: '%s' is too long", options->dir);
    }
}

static int remove_entry(const char *path, const struct stat *, int, struct FTW *)
{
    return remove(path);
}

void bench_remove(const struct bench_options *options, const char *name)
{
    char path[PATH_BYTES_MAX];
    bench_path(options, name, path, sizeof path);
    if (nftw(path, remove_entry, OPEN_DIRS, FTW_DEPTH | FTW_PHYS) != 0 && errno != ENOENT) {
        bench_fail("remove '%s': %s", path, strerror(errno));
    }
}

void bench_must(enum pyr_err err, const struct pyr_error *error, const char *what)
{
    if (err != PYR_OK) {
        bench_fail("%s: %s", what, error->message);
    }
}

[[noreturn]] void bench_fail(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    (void)vfprintf(stderr, format, arguments);
    va_end(arguments);
    (void)fputc('\n', stderr);
    exit(EXIT_FAILURE);
}

const char *bench_setting(const char *name)
{
    const char *value = getenv(name);
    if (!value) {
        bench_fail("%s is not set: bench/run starts the servers and sets it", name);
    }
    return value;
}

uint64_t bench_server_cpu_ns(void)
{
    uint64_t sum_ns = 0;
    for (const char *next = bench_setting("PYRALOG_PROCESSES"); *next;) {
        char *end = nullptr;
        pid_t process = (pid_t)strtol(next, &end, 10);
        clockid_t clock = 0;
        struct timespec used;
        if (end == next || clock_getcpuclockid(process, &clock) != 0 ||
            clock_gettime(clock, &used) != 0) {
            bench_fail("PYRALOG_PROCESSES: process %d is not running", (int)process);
        }
        sum_ns += (uint64_t)used.tv_sec * UINT64_C(1000000000) + (uint64_t)used.tv_nsec;
        next = end + (*end == ',');
    }
    return sum_ns;
}
