/* SPDX-License-Identifier: Apache-2.0 */
#include "gap_case.h"

#include "io/testing.h"
#include "lib/case.h"
#include "record/batch.h"
#include "record/marker.h"
#include "segment/recovery/recover.h"
#include "segment/repair/reassemble.h"

void gap_case_init_empty(struct gap_case *fixture)
{
    fixture->disk = sim_disk_create();
    fixture->sim = sim_create(&(struct sim_options){.disk = fixture->disk, .seed = 5});
    log_case_init(&fixture->log, sim_io(fixture->sim), "/log", SEGMENT_BYTES);
    fixture->log.is_only_copy = fixture->log.may_repair = true;
    fixture->log.value_bytes = 100;
    fixture->log.epoch = 2;
    CHECK_INT(log_case_open(&fixture->log), PYR_OK);
}

void gap_case_init(struct gap_case *fixture)
{
    gap_case_init_empty(fixture);
    CHECK_INT(log_case_append(&fixture->log, BATCHES), PYR_OK);
    CHECK_INT(log_case_sync(&fixture->log), PYR_OK);
    CHECK_INT(segment_log_segments(fixture->log.log), 3);
}

void gap_case_deinit(struct gap_case *fixture)
{
    log_case_close(&fixture->log);
    CHECK_INT(io_testing_allocations_live(fixture->log.io), 0);
    sim_destroy(fixture->sim);
    sim_disk_destroy(fixture->disk);
}

void gap_case_reopen(struct gap_case *fixture)
{
    log_case_close(&fixture->log);
    if (log_case_open(&fixture->log) != PYR_OK) {
        fail_msg("cannot open the log: %s", fixture->log.error.message);
    }
}

const char *gap_case_path(struct gap_case *fixture, int64_t offset_base)
{
    return log_case_path(&fixture->log, offset_base, SEGMENT_KIND_LOG);
}

int64_t gap_case_check(struct bytes batches, int64_t offset)
{
    int64_t count = 0;

    for (struct batch_iter iter = {.rest = batches}; batch_iter_next(&iter);) {
        if (!batch_is_control(&iter.header)) {
            count += log_case_check(iter.data, offset, INT64_MAX, &(size_t){0});
        }
    }
    return count;
}

/* Read from *@offset, verify the records, and add their number to *@count. Or add a gap to
 * @loss. */
static void read_step(struct log_case *log,
                      int64_t *offset,
                      int64_t *count,
                      struct segment_loss *loss)
{
    static uint8_t memory[SEGMENT_BYTES];
    const struct segment_read want = {.offset = *offset,
                                      .offset_end = INT64_MAX,
                                      .bytes_max = 3000,
                                      .buffer = {memory, sizeof memory}};
    struct segment_view view;
    struct segment_run run;
    struct segment_gap gap;

    CHECK_INT(segment_log_view(log->log, *offset, &view, nullptr), PYR_OK);
    enum pyr_err err = segment_view_read(&view, &want, &run, &log->error);
    if (err == PYR_OK) {
        *count += gap_case_check(run.data, *offset);
        CHECK(run.offset_next > *offset);
        *offset = run.offset_next;
    } else {
        CHECK_INT(err, PYR_ERR_CORRUPT);
        CHECK_INT(segment_gap_find(&view, *offset, &gap, nullptr), PYR_OK);
        CHECK_INT(gap.offset, *offset);
        segment_loss_add(loss, &gap, (struct record_offset){0});
        *offset = gap.offset_end;
    }
    segment_log_view_release(log->log, &view);
}

int64_t gap_case_read(struct gap_case *fixture, struct segment_loss *loss)
{
    int64_t count = 0;

    for (int64_t offset = fixture->log.start; offset < log_case_end(&fixture->log);) {
        read_step(&fixture->log, &offset, &count, loss);
    }
    return count;
}

struct segment_loss gap_case_survey(struct gap_case *fixture)
{
    struct segment_loss loss = {0};
    int64_t count = gap_case_read(fixture, &loss);

    CHECK_INT(count + loss.record_count, log_case_end(&fixture->log));
    return loss;
}

enum segment_compact_step gap_case_compact(struct gap_case *fixture,
                                           struct segment_compact_options options)
{
    struct segment_compact *compaction = nullptr;

    options.offset_limit = fixture->log.recovery_point.segment;
    if (segment_compact_create(fixture->log.log, &options, &compaction, &fixture->log.error) !=
        PYR_OK) {
        return SEGMENT_COMPACT_FAILED;
    }
    assert_non_null(compaction);
    enum segment_compact_step step = segment_compact_next(compaction);
    while (step == SEGMENT_COMPACT_RUN) {
        segment_compact_run(compaction, 1000);
        step = segment_compact_next(compaction);
    }
    IGNORE_ERROR(segment_compact_error(compaction, &fixture->log.error),
                 "the fixture keeps the error");
    segment_compact_destroy(compaction);
    return step;
}

enum segment_compact_step gap_case_drop(struct gap_case *fixture, struct segment_loss accepted)
{
    const struct segment_drop permit = {.offset = accepted.first.value, .accepted = accepted};

    return gap_case_compact(fixture, (struct segment_compact_options){.drop = &permit});
}

struct bytes_mut gap_case_transactional_batch(struct gap_case *fixture,
                                              struct bytes_mut memory,
                                              int64_t offset)
{
    const struct bytes plain = log_case_batch(&fixture->log, memory, offset);
    const struct bytes_mut batch = {memory.data, plain.count};
    struct batch_header header = batch_header_of(plain);

    header.producer_id = 7;
    header.producer_epoch = 0;
    header.base_sequence = 0;
    header.attributes |= BATCH_ATTRIBUTE_TRANSACTIONAL;
    batch_seal(batch, &header);
    return batch;
}

void gap_case_append_marker(struct gap_case *fixture, int64_t first, bool is_commit)
{
    uint8_t memory[MARKER_BYTES_MAX];
    const int64_t end = log_case_end(&fixture->log) + 1;
    const struct marker marker = {.producer_id = 7,
                                  .is_commit = is_commit,
                                  .first = {first, {first}},
                                  .stable = {end, {end}}};
    const struct bytes_mut batch =
        marker_build((struct bytes_mut){memory, sizeof memory}, &marker, 1000);

    CHECK_INT(log_case_append_batch(&fixture->log, batch), PYR_OK);
}

static enum pyr_err next_of_no_copies(void *, struct intact_batch *ret_batch, struct pyr_error *)
{
    *ret_batch = (struct intact_batch){0};
    return PYR_OK;
}

static void rewind_no_copies(void *)
{
}

void gap_case_checkpoint(struct gap_case *fixture)
{
    static const struct segment_copies copies = {nullptr, next_of_no_copies, rewind_no_copies};
    const struct segment_log *log = fixture->log.log;
    const struct segment_end end = fixture->log.recovery_point;

    CHECK(log->epoch_count <= COUNT_OF(fixture->epochs));
    memcpy(fixture->epochs, log->epochs, log->epoch_count * sizeof *log->epochs);
    fixture->point = (struct recovery_point){
        .offset_start = fixture->log.start,
        .offset_end = end.offset,
        .has_end_digest = true,
        .digest = end.digest,
        .epoch = end.epoch,
        .internal_count = end.internal_count,
        .may_repair = true,
        .is_only_copy = true,
        .boundaries[BOUNDARY_FIRST] = log->rows[0]->info.start,
        .boundaries[BOUNDARY_END] = segment_log_end_entry(log),
        .position = end.bytes,
        .segment_base = end.segment,
        .epochs = fixture->epochs,
        .epoch_count = log->epoch_count,
        .copies = &copies,
    };
}

enum pyr_err gap_case_restart(struct gap_case *fixture)
{
    struct log_case *log = &fixture->log;

    log_case_close(log);
    return segment_log_open(&log->options, &fixture->point, &log->report, &log->log, &log->error);
}
