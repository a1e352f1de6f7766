/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/runner/resume.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/checksum.h"
#include "base/parse.h"
#include "embed/commit.h"

enum { LINE_BYTES = 16384, NAME_BYTES = 48, PATH_BYTES = 4096, CHUNK_BYTES = 4096 };

#define TITLE "pyralog-sim resume 1"

/* The scalar totals. */
#define SUMS(X)     \
    X(cluster_done) \
    X(counted)      \
    X(repeated)     \
    X(violated)     \
    X(processor_ns) \
    X(wall_ns)      \
    X(virtual_ns)   \
    X(heal_ns_max)

/* -- Build identity -- */

/* Return the checksum of the running executable, or 0 if it cannot be read. */
static uint32_t program_checksum(void)
{
    uint8_t bytes[CHUNK_BYTES];
    FILE *file = fopen("/proc/self/exe", "re");
    uint32_t crc = 0;
    size_t count = file ? fread(bytes, 1, sizeof bytes, file) : 0;
    while (count > 0) {
        ASSERT(count <= sizeof bytes);
        crc = checksum_crc32c(crc, (struct bytes){bytes, count});
        count = fread(bytes, 1, sizeof bytes, file);
    }
    if (file) {
        (void)fclose(file);
    }
    return crc;
}

void sim_put_build_id(struct strbuf *text)
{
    const char *commit = EMBED_COMMIT;
    bool is_clean = strcmp(commit, "unknown") != 0 && !strchr(commit, '-');
    strbuf_format(text, PYR_VERSION " %s", commit);
    if (!is_clean) {
        strbuf_format(text, " program %08" PRIx32, program_checksum());
    }
    ASSERT(!text->is_truncated);
}

/* -- Writing -- */

static void lines_write(const struct sim_resume *resume, const struct sim_tally *tally, FILE *file)
{
    ASSERT(tally->range_count <= tally->range_capacity);
    (void)fprintf(file, TITLE "\nbuild %s\noptions%s\n", resume->build, resume->overrides);
    for (size_t index = 0; index < tally->range_count; index++) {
        (void)fprintf(file, "done %" PRIu64 " %" PRIu64 "\n", tally->ranges[index].first,
                      tally->ranges[index].last);
    }
    for (size_t index = 0; index < tally->violation_count; index++) {
        (void)fprintf(file, "violated %" PRIu64 " %s\n", tally->violations[index].seed,
                      tally->violations[index].text);
    }
#define X(name) (void)fprintf(file, "sum " #name " %" PRIu64 "\n", tally->name);
    SUMS(X)
#undef X
    for (int count = 0; count < WORLD_COUNT_END; count++) {
        (void)fprintf(file, "count %s %" PRIu64 "\n", world_count_name((enum world_count)count),
                      tally->counts[count]);
    }
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        (void)fprintf(file, "fault %s %" PRIu64 "\n", world_fault_name((enum world_fault)fault),
                      tally->faults[fault]);
    }
    for (int count = 0; count < FUZZ_COUNT_END; count++) {
        (void)fprintf(file, "cluster %s %" PRIu64 "\n", fuzz_count_name((enum fuzz_count)count),
                      tally->cluster_counts[count]);
    }
    for (int fault = 0; fault < FUZZ_FAULT_END; fault++) {
        (void)fprintf(file, "cluster %s %" PRIu64 "\n", fuzz_fault_name((enum fuzz_fault)fault),
                      tally->cluster_faults[fault]);
    }
    for (int bucket = 0; bucket < SIM_EVENT_BUCKETS; bucket++) {
        if (tally->events[bucket] > 0) {
            (void)fprintf(file, "events %d %" PRIu64 "\n", bucket, tally->events[bucket]);
        }
    }
    (void)fprintf(file, "end\n");
}

enum pyr_err sim_resume_write(const struct sim_resume *resume,
                              const struct sim_tally *tally,
                              struct pyr_error *reterr)
{
    char path[PATH_BYTES];
    struct strbuf name = strbuf_of(path, sizeof path);
    strbuf_format(&name, "%s.new", resume->path);
    if (name.is_truncated) {
        return err_set(reterr, PYR_ERR_INVALID, "--resume: the path is too long");
    }
    ASSERT(name.count > 0);
    FILE *file = fopen(path, "we");
    if (!file) {
        return err_set_errno(reterr, errno, "--resume: create '%s'", path);
    }
    lines_write(resume, tally, file);
    bool is_written = fflush(file) == 0 && !ferror(file) && fsync(fileno(file)) == 0;
    int error = errno;
    is_written = fclose(file) == 0 && is_written;
    if (!is_written || rename(path, resume->path) != 0) {
        error = is_written || error == 0 ? errno : error;
        (void)unlink(path);
        return err_set_errno(reterr, error, "--resume: write '%s'", resume->path);
    }
    return PYR_OK;
}

/* -- Reading -- */

struct reader {
    const struct sim_resume *resume;
    struct sim_tally *tally;
    char *rest; /* Unparsed rest of the line. */
    unsigned line;
    bool has_title;
    bool has_build;
    bool has_options;
    bool has_end;
};

static enum pyr_err damaged(const struct reader *reader, struct pyr_error *reterr)
{
    ASSERT(reader->line > 0);
    return err_set(reterr, PYR_ERR_INVALID,
                   "--resume: '%s', line %u: not a valid resume file: remove it to start over",
                   reader->resume->path, reader->line);
}

/* Consume and return the next word of the line, or "" at its end. */
static const char *next_word(struct reader *reader)
{
    char *word = reader->rest;
    size_t count = strcspn(word, " ");
    ASSERT(count < LINE_BYTES);
    reader->rest = word + count + (word[count] == ' ' ? 1 : 0);
    word[count] = '\0';
    return word;
}

static bool next_number(struct reader *reader, uint64_t *ret_number)
{
    int64_t number = 0;
    const struct parse_range range = {0, INT64_MAX};
    if (parse_number(next_word(reader), range, &number, nullptr) != PYR_OK) {
        return false;
    }
    ASSERT(number >= 0);
    *ret_number = (uint64_t)number;
    return true;
}

static uint64_t *sum_find(struct sim_tally *tally, const char *name)
{
    ASSERT(name != nullptr);
#define X(field)                     \
    if (strcmp(name, #field) == 0) { \
        return &tally->field;        \
    }
    SUMS(X)
#undef X
    return nullptr;
}

static uint64_t *count_find(struct sim_tally *tally, const char *name)
{
    ASSERT(name != nullptr);
    for (int count = 0; count < WORLD_COUNT_END; count++) {
        if (strcmp(name, world_count_name((enum world_count)count)) == 0) {
            return &tally->counts[count];
        }
    }
    return nullptr;
}

static uint64_t *fault_find(struct sim_tally *tally, const char *name)
{
    ASSERT(name != nullptr);
    for (int fault = 0; fault < WORLD_FAULT_END; fault++) {
        if (strcmp(name, world_fault_name((enum world_fault)fault)) == 0) {
            return &tally->faults[fault];
        }
    }
    return nullptr;
}

/* Return the counter or fault of the cluster simulator that is called @name, or NULL. */
static uint64_t *cluster_find(struct sim_tally *tally, const char *name)
{
    for (int count = 0; count < FUZZ_COUNT_END; count++) {
        if (strcmp(name, fuzz_count_name((enum fuzz_count)count)) == 0) {
            return &tally->cluster_counts[count];
        }
    }
    for (int fault = 0; fault < FUZZ_FAULT_END; fault++) {
        if (strcmp(name, fuzz_fault_name((enum fuzz_fault)fault)) == 0) {
            return &tally->cluster_faults[fault];
        }
    }
    return nullptr;
}

/* Parse the rest of a "done FIRST LAST" line. */
static bool parse_done(struct reader *reader)
{
    struct sim_tally *tally = reader->tally;
    struct sim_range range = {0, 0};
    if (!next_number(reader, &range.first) || !next_number(reader, &range.last) ||
        reader->rest[0] != '\0') {
        return false;
    }
    /* Ranges must be ascending, which rules out duplicates. */
    bool is_behind =
        tally->range_count == 0 || tally->ranges[tally->range_count - 1].last < range.first;
    if (!is_behind || range.first > range.last) {
        return false;
    }
    sim_tally_mark(tally, range); /* SMP-2 */
    ASSERT(tally->range_count > 0);
    return true;
}

static bool parse_violated(struct reader *reader)
{
    uint64_t seed = 0;
    if (!next_number(reader, &seed)) {
        return false;
    }
    ASSERT(reader->rest != nullptr);
    sim_tally_violation(reader->tally, seed, reader->rest);
    return true;
}

/* Parse the rest of a numeric line whose first word is @kind. */
static bool parse_number_line(struct reader *reader, const char *kind)
{
    uint64_t *field = nullptr;
    uint64_t bucket = 0;
    if (strcmp(kind, "sum") == 0) {
        field = sum_find(reader->tally, next_word(reader));
    } else if (strcmp(kind, "count") == 0) {
        field = count_find(reader->tally, next_word(reader));
    } else if (strcmp(kind, "fault") == 0) {
        field = fault_find(reader->tally, next_word(reader));
    } else if (strcmp(kind, "cluster") == 0) {
        field = cluster_find(reader->tally, next_word(reader));
    } else if (strcmp(kind, "events") == 0 && next_number(reader, &bucket) &&
               bucket < SIM_EVENT_BUCKETS) {
        field = &reader->tally->events[bucket];
    }
    ASSERT(reader->rest != nullptr);
    return field && next_number(reader, field) && reader->rest[0] == '\0';
}

/* Check that the rest of a "build" or "options" line equals @wanted. */
static enum pyr_err expect_same(struct reader *reader,
                                const char *wanted,
                                const char *what,
                                struct pyr_error *reterr)
{
    ASSERT(wanted != nullptr);
    if (strcmp(reader->rest, wanted) == 0) {
        return PYR_OK;
    }
    return err_set(reterr, PYR_ERR_INVALID,
                   "--resume: '%s' was written with a different %s ('%s', this is '%s'), so the "
                   "results cannot be combined: use another file",
                   reader->resume->path, what, reader->rest, wanted);
}

static enum pyr_err parse_line(struct reader *reader, char *line, struct pyr_error *reterr)
{
    bool is_good = false;
    reader->rest = line;
    reader->line++;
    ASSERT(!strchr(line, '\n'));
    if (reader->has_end) {
        return damaged(reader, reterr);
    }
    if (!reader->has_title) {
        reader->has_title = strcmp(line, TITLE) == 0;
        return reader->has_title ? PYR_OK : damaged(reader, reterr);
    }
    const char *kind = next_word(reader);
    if (!reader->has_build || !reader->has_options) {
        bool is_build = !reader->has_build;
        is_good = strcmp(kind, is_build ? "build" : "options") == 0;
        reader->has_options = reader->has_build;
        reader->has_build = true;
        const char *overrides =
            reader->resume->overrides + (reader->resume->overrides[0] == ' ' ? 1 : 0);
        return !is_good   ? damaged(reader, reterr)
               : is_build ? expect_same(reader, reader->resume->build, "build", reterr)
                          : expect_same(reader, overrides, "set of options", reterr);
    }
    if (strcmp(kind, "end") == 0) {
        is_good = true;
        reader->has_end = true;
    } else if (strcmp(kind, "done") == 0) {
        is_good = parse_done(reader);
    } else if (strcmp(kind, "violated") == 0) {
        is_good = parse_violated(reader);
    } else {
        is_good = parse_number_line(reader, kind);
    }
    return is_good ? PYR_OK : damaged(reader, reterr);
}

enum pyr_err sim_resume_read(const struct sim_resume *resume,
                             struct sim_tally *tally,
                             struct pyr_error *reterr)
{
    struct reader reader = {.resume = resume, .tally = tally};
    ASSERT(tally->done == 0);
    FILE *file = fopen(resume->path, "re");
    if (!file) {
        return errno == ENOENT ? PYR_OK
                               : err_set_errno(reterr, errno, "--resume: open '%s'", resume->path);
    }
    char *line = malloc(LINE_BYTES);
    ASSERT(line);
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && fgets(line, LINE_BYTES, file)) {
        size_t count = strcspn(line, "\n");
        bool is_whole = line[count] == '\n';
        line[count] = '\0';
        err = parse_line(&reader, line, reterr);
        if (err == PYR_OK && !is_whole) {
            err = damaged(&reader, reterr);
        }
    }
    if (err == PYR_OK && ferror(file)) {
        err = err_set_errno(reterr, errno, "--resume: read '%s'", resume->path);
    } else if (err == PYR_OK && !reader.has_end) {
        reader.line++;
        err = damaged(&reader, reterr); /* SMP-3 */
    }
    (void)fclose(file);
    free(line);
    return err;
}
