/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Use a log as an application's write-ahead log: counters that survive kill -9.
 *
 *     cc wal.c $(pkg-config --cflags --libs pyralog) -o wal
 *     printf 'apples 3\npears 1\napples 2\n' | ./wal ./data
 *     printf '?\n' | ./wal ./data
 *
 * Each input line adds to a counter, "?" prints all counters, and "!" takes a checkpoint. A result
 * is printed only after its change is on stable storage, so it survives a crash. A change whose
 * result was not printed is applied completely or not at all.
 *
 *     startup:     replay the log; each record sets a counter
 *     change:      append "name -> new total", then update memory and print
 *     checkpoint:  append all totals as one batch, then delete everything before it
 *
 * Records hold totals rather than differences, so replay is idempotent. Totals use the host's byte
 * order; a portable program would use a fixed one.
 */
#include <inttypes.h>
#include <pyralog.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { COUNTERS_MAX = 50, NAME_BYTES_MAX = 32, LINE_BYTES_MAX = 128 };

struct counter {
    char name[NAME_BYTES_MAX];
    int64_t total;
};

struct counters {
    struct counter rows[COUNTERS_MAX];
    int count;
};

/* Return the counter @name, creating it if needed. Return NULL if the table is full or the name is
 * too long. */
static struct counter *counter_named(struct counters *counters, const char *name, size_t bytes)
{
    for (int index = 0; index < counters->count; index++) {
        struct counter *row = &counters->rows[index];
        if (strlen(row->name) == bytes && memcmp(row->name, name, bytes) == 0) {
            return row;
        }
    }
    if (counters->count == COUNTERS_MAX || bytes >= NAME_BYTES_MAX) {
        return NULL;
    }
    struct counter *row = &counters->rows[counters->count++];
    memcpy(row->name, name, bytes);
    row->name[bytes] = '\0';
    row->total = 0;
    return row;
}

/* Restore the counters by replaying the log. */
static enum pyr_err recover(struct pyr_log *log, struct counters *counters, struct pyr_error *error)
{
    struct pyr_reader *reader;
    enum pyr_err err = pyr_reader_open(log, PYR_READ_FIRST, &reader, error);
    if (err != PYR_OK) {
        return err;
    }
    struct pyr_record record;
    while ((err = pyr_reader_next(reader, 0, &record, error)) == PYR_OK) {
        struct counter *row = counter_named(counters, (const char *)record.key, record.key_bytes);
        if (row && record.value_bytes == sizeof row->total) {
            memcpy(&row->total, record.value, sizeof row->total);
        }
    }
    pyr_reader_close(reader);
    return err == PYR_ERR_TIMEOUT ? PYR_OK : err; /* Timeout: end of the log. */
}

/* Return a record that points into @row. */
static struct pyr_record record_of(const struct counter *row)
{
    struct pyr_record record = {0, 0, NULL, 0, NULL, 0, NULL, 0};
    record.key = row->name;
    record.key_bytes = strlen(row->name);
    record.value = &row->total;
    record.value_bytes = sizeof row->total;
    return record;
}

/* Add @delta to the counter called @name: first in the log, then in memory. */
static enum pyr_err change(struct pyr_log *log,
                           struct counters *counters,
                           const char *name,
                           int64_t delta,
                           struct pyr_error *error)
{
    struct counter *row = counter_named(counters, name, strlen(name));
    if (!row) {
        printf("no space for %s\n", name);
        return PYR_OK;
    }
    struct counter changed = *row;
    changed.total += delta;
    struct pyr_record record = record_of(&changed);
    enum pyr_err err = pyr_log_append(log, &record, NULL, error);
    if (err == PYR_OK) {
        *row = changed;
        printf("%s %" PRId64 "\n", row->name, row->total);
    }
    return err;
}

/* Write all totals and delete the older records. A crash between the two steps leaves extra records
 * but loses nothing. */
static enum pyr_err checkpoint(struct pyr_log *log,
                               struct counters *counters,
                               struct pyr_error *error)
{
    struct pyr_record records[COUNTERS_MAX];
    for (int index = 0; index < counters->count; index++) {
        records[index] = record_of(&counters->rows[index]);
    }
    if (counters->count == 0) {
        return PYR_OK;
    }
    struct pyr_receipt receipt;
    enum pyr_err err = pyr_log_append_batch(log, records, (size_t)counters->count, &receipt, error);
    if (err == PYR_OK) {
        err = pyr_log_delete_before(log, receipt.offset, error);
    }
    if (err == PYR_OK) {
        printf("the log begins at %" PRId64 "\n", receipt.offset);
    }
    return err;
}

static enum pyr_err run_command(struct pyr_log *log,
                                struct counters *counters,
                                char *line,
                                struct pyr_error *error)
{
    line[strcspn(line, "\n")] = '\0';
    if (strcmp(line, "!") == 0) {
        return checkpoint(log, counters, error);
    }
    if (strcmp(line, "?") == 0) {
        for (int index = 0; index < counters->count; index++) {
            printf("%s %" PRId64 "\n", counters->rows[index].name, counters->rows[index].total);
        }
        return PYR_OK;
    }
    char *gap = strchr(line, ' ');
    int64_t delta = gap ? strtoll(gap + 1, NULL, 10) : 1;
    if (gap) {
        *gap = '\0';
    }
    return change(log, counters, line, delta, error);
}

int main(int argument_count, char **arguments)
{
    struct pyr_error error;
    struct pyr_log *log;
    const char *dir = argument_count > 1 ? arguments[1] : "./data";
    if (pyr_log_open(dir, NULL, &log, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    struct counters counters;
    memset(&counters, 0, sizeof counters);
    enum pyr_err err = recover(log, &counters, &error);
    char line[LINE_BYTES_MAX];
    while (err == PYR_OK && fgets(line, sizeof line, stdin)) {
        err = run_command(log, &counters, line, &error);
        fflush(stdout);
    }
    if (err != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
    }
    if (pyr_log_close(log, &error) != PYR_OK) {
        fprintf(stderr, "%s\n", error.message);
        return 1;
    }
    return err == PYR_OK ? 0 : 1;
}
