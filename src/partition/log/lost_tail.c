/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lets a replica start without its damaged newest segment, while remembering how long its log was.
 *
 * The segment is moved to quarantine/. Other replicas may have committed data based on this
 * replica's acknowledgements. Until the leader has replicated that much again, it does not campaign
 * or vote for a candidate with a shorter log, and it reports its previous log end to quorum reads
 * (replication/rollback_check.c). Its promised epoch is intact in the WAL and the checkpoint, so it
 * can keep its identity, unlike a disk that lost an unknown amount.
 *
 * The previous log end is computed from the checkpoint and the WAL, including truncations, using a
 * separate epoch table during replay. It must be checkpointed before the replica participates
 * (config_open); otherwise a second restart would mix WAL entries of the old log and the new one.
 */
#include "partition/log/internal.h"
#include "replication/epoch_cache.h"

enum { ROWS = 16 };

/* The epochs of the log before the loss, tracked during WAL replay. */
struct lack {
    struct epoch_table epochs;
    struct epoch_row rows[ROWS];
};

bool lack_begin(struct partition *partition, const struct log_state *state)
{
    ASSERT(!partition->lack);
    ASSERT(state->offset_end > 0);

    struct lack *lack = io_alloc(partition->shard->io, sizeof *lack, _Alignof(struct lack));
    if (!lack) {
        return false;
    }
    lack->epochs = (struct epoch_table){.rows = lack->rows, .count_max = ROWS};
    struct quorum_position had = {state->epoch_last, state->offset_end};
    had = quorum_position_compare(state->had, had) > 0 ? state->had : had;
    epochs_append(&lack->epochs, had.epoch, had.end);
    partition->lack = lack;
    return true;
}

void lack_append(struct partition *partition, int32_t epoch, int64_t offset, int64_t offset_end)
{
    struct epoch_table *epochs = &partition->lack->epochs;
    ASSERT(epochs->count > 0);
    ASSERT(offset < offset_end);

    int32_t last = epochs_last(epochs)->epoch;
    if (offset != epochs->offset_end || epoch < last) {
        return; /* Already accounted for. */
    }
    /* Table full: merge the two oldest epochs into the newer one. */
    if (epoch > last && !epochs_has_room(epochs)) {
        epochs->rows[0].epoch = epochs->rows[1].epoch;
        memmove(&epochs->rows[1], &epochs->rows[2], (ROWS - 2) * sizeof epochs->rows[0]);
        epochs->count--;
    }
    epochs_append(epochs, epoch, offset_end);
}

void lack_cut(struct partition *partition, int64_t offset)
{
    ASSERT(partition->is_replicated);
    ASSERT(offset >= 0);

    if (!partition->lack) { /* The leader that ordered the truncation had all committed data. */
        partition->had = (struct quorum_position){0};
    } else if (offset > 0 && offset < partition->lack->epochs.offset_end) {
        epochs_truncate(&partition->lack->epochs, offset);
    }
}

void lack_restart(struct partition *partition, struct quorum_position place)
{
    ASSERT(partition->offset_end == place.end);

    if (partition->lack) {
        epochs_restart(&partition->lack->epochs, place);
    }
}

void lack_end(struct partition *partition)
{
    ASSERT(partition->shard);
    ASSERT(!partition->lack || partition->lack->epochs.count_max == ROWS);

    io_free(partition->shard->io, partition->lack);
    partition->lack = NULL;
}

void lack_settle(struct partition *partition)
{
    ASSERT(partition->offset_written <= partition->offset_end);

    if (!partition->lack) {
        return;
    }
    struct quorum_position has = {partition->epoch_last, partition->offset_end};
    partition->had = epochs_position(&partition->lack->epochs);
    lack_end(partition);
    if (quorum_position_compare(partition->had, has) <= 0) {
        partition->had = (struct quorum_position){0}; /* The WAL restored everything. */
    }
    partition->is_had_unsaved = true;
    shard_checkpoint_request(partition->shard);
}
