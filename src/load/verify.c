/* SPDX-License-Identifier: Apache-2.0 */
#include "load/verify.h"

#include <inttypes.h>
#include <stdarg.h>

#include "base/assert.h"
#include "load/progress.h"
#include "load/stats.h"

/* Check for a signal once per this many records. */
enum { SIGNAL_RECORDS = 4096 };

/* Describe a problem at @offset of @partition in the report, unless it already has one. */
ERR_PRINTF(4, 5)

static void record_problem(const struct verify_scan *scan,
                           uint32_t partition,
                           int64_t offset,
                           const char *format,
                           ...)
{
    struct verify_report *report = scan->report;
    char what[160];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(what, sizeof what, format, arguments);
    va_end(arguments);
    if (report->first_problem[0] == '\0') {
        struct strbuf text = strbuf_of(report->first_problem, sizeof report->first_problem);
        strbuf_format(&text, "log '%s-%u', offset %" PRId64 ": %s", scan->options->topic, partition,
                      offset, what);
    }
}

/* Check one record. Return PYR_OK or PYR_ERR_NO_MEMORY. */
static enum pyr_err check_record(const struct verify_scan *scan,
                                 uint32_t partition,
                                 const struct pyr_record *record,
                                 int64_t offset_start)
{
    struct verify_report *report = scan->report;
    struct load_record view;
    struct bytes value = {record->value, record->value_bytes};
    enum acks_verdict verdict = ACKS_OK;
    int64_t detail = 0;
    report->records++;
    report->bytes += record->key_bytes + record->value_bytes;
    switch (load_record_get(value, &view)) {
    case LOAD_RECORD_FOREIGN:
        report->foreign++;
        record_problem(scan, partition, record->offset,
                       "the record was not written by pyralog-load");
        break;
    case LOAD_RECORD_DAMAGED:
        report->damaged++;
        record_problem(scan, partition, record->offset,
                       "the record's value is not the one that was appended");
        break;
    case LOAD_RECORD_GOOD:
        TRY(acks_check(scan->acks, &view, record->offset, offset_start, &verdict, &detail));
        break;
    }
    if (verdict == ACKS_GAP) {
        report->gaps++;
        record_problem(scan, partition, record->offset,
                       "%" PRId64 " earlier records from the same writer are missing", detail);
    } else if (verdict == ACKS_REPEATED) {
        report->repeated++;
        record_problem(scan, partition, record->offset, "the record is repeated or out of order");
    } else if (verdict == ACKS_MISPLACED) {
        report->misplaced++;
        record_problem(scan, partition, record->offset,
                       "the record was acknowledged at offset %" PRId64, detail);
    }
    return PYR_OK;
}

/* Count the acknowledged records of @partition that were not found. */
static void missing_count(const struct verify_scan *scan,
                          uint32_t partition,
                          const struct target_bounds *bounds)
{
    struct verify_report *report = scan->report;
    for (size_t index = 0; index < scan->acks->row_count; index++) {
        const struct ack_stream *stream = &scan->acks->rows[index];
        if (stream->stream % (uint64_t)scan->options->partitions != partition) {
            continue;
        }
        uint64_t missing = acks_missing(stream, bounds->first);
        if (missing > 0) {
            record_problem(scan, partition, bounds->committed,
                           "the log ends without %" PRIu64
                           " acknowledged records from writer stream %" PRIu32
                           " of pyralog-load run %" PRIu32,
                           missing, stream->stream, stream->run);
        }
        report->missing += missing;
        report->streams++;
        report->acked += stream->acked_end;
        uint64_t more =
            stream->seen_end > stream->acked_end ? stream->seen_end - stream->acked_end : 0;
        report->beyond += stream->acked_end > 0 ? more : 0;
        report->others += stream->acked_end > 0 ? 0 : stream->seen_count;
        uint64_t known = stream->seen_count + missing - more;
        report->expired += stream->acked_end > known ? stream->acked_end - known : 0;
    }
}

/* Check the records of @partition from *@next on, and advance *@next. Return PYR_ERR_TIMEOUT at the
 * end of the log, or PYR_OK if a signal arrived. */
static enum pyr_err scan_partition(const struct verify_scan *scan,
                                   uint32_t partition,
                                   const struct target_bounds *bounds,
                                   int64_t *next,
                                   struct pyr_error *reterr)
{
    const struct target_ops *ops = scan->target->ops;
    struct verify_report *report = scan->report;
    struct target_reader *reader = nullptr;
    TRY(ops->reader_open(scan->target, partition, *next, &reader, reterr));
    ASSERT(report->signal == 0);
    enum pyr_err err = PYR_OK;
    while (err == PYR_OK && report->signal == 0) {
        struct pyr_record record;
        if (*next >= bounds->committed) {
            err = PYR_ERR_TIMEOUT;
            break;
        }
        err = ops->reader_next(reader, 0, &record, reterr);
        if (err != PYR_OK) {
            break;
        }
        *next = record.offset + 1;
        err = check_record(scan, partition, &record, bounds->first);
        if (report->records % SIGNAL_RECORDS == 0) {
            report->signal = watch_signal_read(scan->signal_fd);
        }
    }
    int64_t end = ops->reader_offset ? ops->reader_offset(reader) : *next;
    *next = err == PYR_ERR_TIMEOUT && end > *next ? end : *next;
    ops->reader_close(reader);
    return err;
}

enum pyr_err verify_log(const struct verify_scan *scan,
                        uint32_t partition,
                        struct pyr_error *reterr)
{
    struct target_bounds bounds = {.first = 0};
    int64_t start = 0;
    int64_t *next = scan->positions ? &scan->positions[partition] : &start;
    enum pyr_err err = PYR_OK;
    do { /* Retention can overtake the reader. */
        TRY(scan->target->ops->bounds(scan->target, partition, &bounds, reterr));
        if (err != PYR_OK && *next >= bounds.first) {
            return err;
        }
        for (size_t index = 0; *next < bounds.first && index < scan->acks->row_count; index++) {
            struct ack_stream *stream = &scan->acks->rows[index];
            stream->is_seen &= stream->stream % (uint64_t)scan->options->partitions != partition;
        }
        *next = MAX(bounds.first, *next);
        err = scan_partition(scan, partition, &bounds, next, reterr);
    } while (err == PYR_ERR_OUT_OF_RANGE);
    if (err == PYR_ERR_NO_MEMORY) {
        return err_set(reterr, err, "out of memory tracking the records being verified");
    }
    if (err != PYR_ERR_TIMEOUT) {
        return err;
    }
    if (*next < bounds.committed) {
        /* LDV-1 */
        return err_set(reterr, PYR_ERR_CORRUPT,
                       "reading log '%s-%u' stalled at offset %" PRId64
                       ", before its high watermark %" PRId64,
                       scan->options->topic, partition, *next, bounds.committed);
    }
    if (!scan->is_running) {
        missing_count(scan, partition, &bounds);
    }
    return PYR_OK;
}

enum pyr_err verify_logs(const struct load_options *options,
                         struct load_target *target,
                         struct acks *acks,
                         int signal_fd,
                         struct verify_report *ret_report,
                         struct pyr_error *reterr)
{
    *ret_report = (struct verify_report){.records = 0};
    uint64_t begin_ns = load_now_ns();
    const struct verify_scan scan = {.options = options,
                                     .target = target,
                                     .acks = acks,
                                     .signal_fd = signal_fd,
                                     .report = ret_report};
    for (int64_t index = 0; index < options->partitions && ret_report->signal == 0; index++) {
        TRY(verify_log(&scan, (uint32_t)index, reterr));
    }
    ret_report->duration_ns = load_now_ns() - begin_ns;
    return PYR_OK;
}

enum pyr_err verify_target(const struct load_options *options,
                           struct acks *acks,
                           int signal_fd,
                           struct pyr_recovery *ret_recovery,
                           struct verify_report *ret_report,
                           struct pyr_error *reterr)
{
    struct load_options reopened = *options;
    struct load_target *target = nullptr;
    reopened.must_exist = true;
    TRY(target_open(&reopened, &target, reterr));
    *ret_recovery = target->recovery;
    enum pyr_err err = verify_logs(&reopened, target, acks, signal_fd, ret_report, reterr);
    target->ops->close(target);
    return err;
}

bool verify_has_passed(const struct verify_report *report)
{
    uint64_t wrong = report->missing + report->gaps + report->repeated + report->misplaced +
                     report->damaged + report->foreign;
    ASSERT((wrong > 0) == (report->first_problem[0] != '\0')); /* LDV-1 */
    return wrong == 0 && report->signal == 0;
}
