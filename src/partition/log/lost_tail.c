/* SPDX-License-Identifier: Apache-2.0 */
/*
 * partition/log/lost_tail - a replica whose newest segment is damaged starts without it, and knows what it
 * had.
 *
 *      segments   ...=====|====x==|                  the last one goes to quarantine/
 *      journal                 |------|------|       brings back what follows on the rest, if it
 * does had                                   ^       so far the log reached: (epoch, offset)
 *
 * Others counted on it: what it acknowledged may be committed, and on as few disks as W wants. So
 * until it has that much again, which its leader sends like to any follower, it helps nobody into
 * the lead who has less, does not stand, and tells quorum reads how far it was
 * (replication/rollback_check.c). Its promise stands in the journal and the checkpoint, and is whole: that
 * is why it may go on under its name, unlike a disk that does not know what it has forgotten.
 *
 * Where the log reached is what claim and journal say, cuts included: the epochs of that other log
 * are kept in a table while the journal is replayed. Then a checkpoint has to say so before the
 * replica takes part; else a second start would mix the journal of the log that was with that of
 * the one that is (config_open).
 */
#include "partition/log/internal.h"
#include "replication/epoch_cache.h"

enum { ROWS = 16 };

/* The log as it was, while the journal is replayed. */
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
        return; /* It stands there already. */
    }
    if (epoch > last && !epochs_has_room(epochs)) { /* The older counts as of the newer. */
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

    if (!partition->lack) { /* It was cut for a leader that had all that counts. */
        partition->had = (struct quorum_position){0};
    } else if (offset > 0 && offset < partition->lack->epochs.offset_end) {
        epochs_truncate(&partition->lack->epochs, offset);
    }
}

void lack_restart(struct partition *partition, struct quorum_position place)
{
    ASSERT(place.end > 0);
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
        partition->had = (struct quorum_position){0}; /* The journal had all of it. */
    }
    partition->is_had_unsaved = true;
    shard_checkpoint_request(partition->shard);
}
