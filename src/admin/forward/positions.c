/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stores how far each partition has been forwarded (its position) as a committed offset of the
 * forwarder's consumer group in the local cluster. The offset's metadata holds the rest of the
 * forwarder's state (admin/forwarders.h).
 */
#include <stdlib.h>

#include "admin/format.h"
#include "admin/forward/forwarder.h"
#include "base/checksum.h"
#include "metadata/kafka_cluster_id.h"

enum {
    JOIN_MS = 10000,
    /* The rebalance timeout of the forwarder's consumer group. Calls to the target cluster can keep
     * the forwarder from polling the group for this long. */
    STEP_MS_MAX = 600000,
};

/* -- The group -- */

static void on_group_joined(void *, const struct client_assignment *, uint32_t)
{
}

static bool on_group_lost(void *ctx, const struct client_assignment *, uint32_t, bool)
{
    struct forwarder *forwarder = ctx;

    forwarder->has_lost_group = true;
    return true;
}

static enum pyr_err choose_names(struct forwarder *forwarder, struct pyr_error *reterr)
{
    enum { SHORT_ID_BYTES = 4 };
    const struct forward_options *options = forwarder->options;
    char short_id[(2 * SHORT_ID_BYTES) + 1];
    struct client_call call;

    enum pyr_err err = api_fetch_metadata(forwarder->client, nullptr, &call, reterr);
    if (err == PYR_OK) {
        const uint8_t *cluster = call.response.as.metadata_response.cluster.value;
        format_hex(cluster, SHORT_ID_BYTES, short_id);
        kafka_put_cluster_id(cluster, (uint8_t *)forwarder->cluster_id);
    }
    client_call_release(forwarder->client, &call);
    TRY(err);

    if (options->site) {
        (void)snprintf(forwarder->site, sizeof forwarder->site, "%s", options->site);
    } else {
        (void)snprintf(forwarder->site, sizeof forwarder->site, "site-%s", short_id);
    }
    (void)snprintf(forwarder->group_name, sizeof forwarder->group_name, FORWARDER_GROUP_PREFIX "%s",
                   forwarder->site);
    /* Include the local cluster's id in the transactional id, so that forwarders of two clusters
     * that were given the same name do not fence each other. */
    (void)snprintf(forwarder->center.id, sizeof forwarder->center.id,
                   FORWARDER_RECEIPTS_PREFIX "%s.%s", forwarder->site, short_id);
    return PYR_OK;
}

static enum pyr_err open_forwarder_group(struct forwarder *forwarder, struct pyr_error *reterr)
{
    const struct client_group_options options = {.name = forwarder->group_name,
                                                 .instance = "forwarder",
                                                 .only_commits = true,
                                                 .keeps_offsets = true,
                                                 .rebalance_ms = STEP_MS_MAX,
                                                 .on_assigned = on_group_joined,
                                                 .on_revoked = on_group_lost,
                                                 .ctx = forwarder};
    struct pyr_group *group = nullptr;

    TRY(choose_names(forwarder, reterr));
    enum pyr_err err = pyr_group_read(forwarder->api, forwarder->group_name, &group, reterr);
    TRY(err == PYR_ERR_NOT_FOUND ? PYR_OK : err);
    forwarder->is_first_run = !group || group->partition_count == 0;
    pyr_group_free(group);
    TRY(client_group_open(forwarder->client, &options, &forwarder->group, reterr));
    return client_group_resolve(forwarder->group, reterr);
}

enum pyr_err positions_join(struct forwarder *forwarder, struct pyr_error *reterr)
{
    enum pyr_err err = forwarder->group ? PYR_OK : open_forwarder_group(forwarder, reterr);

    if (err == PYR_OK) {
        err = client_group_step(forwarder->group, JOIN_MS, reterr);
    }
    if (err == PYR_ERR_CONDITION) {
        return err_set(reterr, PYR_ERR_FENCED,
                       "another forwarder with the name '%s' has taken over at this site; run only "
                       "one, or give each its own --site",
                       forwarder->site);
    }
    TRY_WRAP(err, reterr, "cannot join the group '%s' at the site", forwarder->group_name);
    if (forwarder->has_lost_group) {
        return err_set(reterr, PYR_ERR_IO,
                       "the forwarder has lost touch with the site, and reads its positions again");
    }
    return PYR_OK;
}

void positions_leave(struct forwarder *forwarder)
{
    client_group_close(forwarder->group);
    forwarder->group = nullptr;
    forwarder->has_lost_group = true;
}

static struct wire_group_offset offset_row_of(const struct forward_partition *partition)
{
    return (struct wire_group_offset){.topic = partition->topic->id,
                                      .partition = (int32_t)partition->number,
                                      .offset = partition->confirmed.offset,
                                      .epoch = partition->confirmed.epoch};
}

static uint64_t hash_offset_row(const struct wire_group_offset *row)
{
    return checksum_hash64((uint64_t)row->offset, row->metadata);
}

/* -- Loading -- */

/* Choose the offset at which to start forwarding @partition, which has no stored position. On the
 * forwarder's first run, that is the log start, because records deleted earlier do not count as
 * lost. Later, a new partition starts at 0, so that records deleted since its creation are reported
 * as lost. */
static enum pyr_err find_first_offset(struct forwarder *forwarder,
                                      struct forward_partition *partition,
                                      struct pyr_error *reterr)
{
    if (!forwarder->is_first_run) {
        return PYR_OK;
    }
    return client_find_offset(forwarder->client, site_partition(forwarder, partition),
                              CLIENT_POSITION_START, 0, &partition->confirmed.offset, reterr);
}

static enum pyr_err adopt_note(struct forwarder *forwarder,
                               struct forward_partition *partition,
                               const struct forward_note *note,
                               struct pyr_error *reterr)
{
    const struct forward_options *options = forwarder->options;
    bool is_foreign = note->target_hash != 0 && note->target_hash != forwarder->target_hash;

    if (is_foreign && !options->keeps_positions) { /* SAF-1 */
        return err_set(reterr, PYR_ERR_FOREIGN,
                       "the forwarder '%s' has sent records with another --to or --prefix; to send "
                       "everything to the new target, choose another --site, or run 'pyralog group "
                       "delete %s'; to continue where it left off, add --keep-positions",
                       forwarder->site, forwarder->group_name);
    }
    partition->target_hash = is_foreign ? forwarder->target_hash : note->target_hash;
    partition->center_hash = note->center_hash;
    partition->center_partition = note->center_partition;
    if (options->transaction_ms > 0 && note->receipt != 0) {
        partition->receipt = note->receipt;
        partition->doubtful = (struct forward_place){
            partition->confirmed.offset + note->doubtful_count, note->doubtful_epoch};
        forwarder->needs_round_end = true;
    }
    if (note->loss_ms > forwarder->loss_ms) {
        forwarder->loss_ms = note->loss_ms;
        memcpy(forwarder->loss, note->loss, sizeof forwarder->loss);
    }
    return PYR_OK;
}

static enum pyr_err adopt_position(struct forwarder *forwarder,
                                   struct forward_partition *partition,
                                   const struct wire_group_offset *row,
                                   struct pyr_error *reterr)
{
    struct forward_note note;

    if (row->offset < 0) {
        TRY(find_first_offset(forwarder, partition, reterr));
    } else {
        partition->confirmed = (struct forward_place){row->offset, row->epoch};
        partition->saved_hash = hash_offset_row(row);
    }
    partition->next = partition->confirmed;
    forward_note_parse(row->metadata, &note);
    return adopt_note(forwarder, partition, &note, reterr);
}

enum pyr_err positions_load(struct forwarder *forwarder,
                            struct forward_partition *const *partitions,
                            uint32_t count,
                            struct pyr_error *reterr)
{
    struct wire_group_offset *rows = calloc(count, sizeof *rows);
    struct client_call call;
    ASSERT(rows && count <= POSITIONS_PAGE_MAX);

    for (uint32_t index = 0; index < count; index++) {
        rows[index] = offset_row_of(partitions[index]);
    }
    enum pyr_err err = client_group_fetch_rows(forwarder->group, rows, count, &call, reterr);
    for (uint32_t index = 0; index < count && err == PYR_OK; index++) {
        err = adopt_position(forwarder, partitions[index],
                             &call.response.as.offsets_response.offsets[index], reterr);
    }
    client_call_release(forwarder->client, &call);
    free(rows);
    return err;
}

/* -- Saving -- */

/* One request that commits the forwarded offsets of several partitions to the forwarder's consumer
 * group. */
struct position_page {
    uint32_t count;
    struct wire_group_offset rows[POSITIONS_PAGE_MAX];
    struct forward_partition *partitions[POSITIONS_PAGE_MAX];
    char notes[POSITIONS_PAGE_MAX][FORWARD_NOTE_BYTES];
};

/* Add the offset up to which @partition has been forwarded to the offset commit request @page,
 * unless that offset is committed already. The metadata of the first partition (@is_first) also
 * describes the state of the whole forwarder. */
static void add_to_page(const struct forwarder *forwarder,
                        struct forward_partition *partition,
                        bool is_first,
                        struct position_page *page)
{
    struct strbuf text = strbuf_of(page->notes[page->count], FORWARD_NOTE_BYTES);
    struct forward_note note = {.target_hash = partition->target_hash,
                                .center_hash = partition->center_hash,
                                .center_partition = partition->center_partition,
                                .receipt = partition->receipt,
                                .doubtful_count =
                                    partition->doubtful.offset - partition->confirmed.offset,
                                .doubtful_epoch = partition->doubtful.epoch};

    if (partition->problem) {
        (void)snprintf(note.problem, sizeof note.problem, "%s", partition->problem);
    }
    if (is_first && forwarder->outage.code != PYR_OK) {
        memcpy(note.outage, forwarder->outage.message, sizeof note.outage);
    }
    if (is_first) {
        memcpy(note.loss, forwarder->loss, sizeof note.loss);
        note.loss_ms = forwarder->loss_ms;
    }
    forward_note_put(&text, &note);

    struct wire_group_offset row = offset_row_of(partition);
    row.metadata = (struct bytes){(const uint8_t *)text.data, text.count};
    if (hash_offset_row(&row) != partition->saved_hash) {
        page->partitions[page->count] = partition;
        page->rows[page->count++] = row;
    }
}

static enum pyr_err commit_page(struct forwarder *forwarder,
                                struct position_page *page,
                                struct pyr_error *reterr)
{
    if (page->count == 0) {
        return PYR_OK;
    }
    enum pyr_err err = client_group_commit_rows(forwarder->group, page->rows, page->count, reterr);
    for (uint32_t index = 0; index < page->count; index++) {
        /* After a failure, either the old or the new position may be stored, so commit it again
         * next time. */
        page->partitions[index]->saved_hash =
            err == PYR_OK ? hash_offset_row(&page->rows[index]) : 0;
    }
    page->count = 0;
    TRY_WRAP(err, reterr, "cannot store the positions in the group '%s' at the site",
             forwarder->group_name);
    return PYR_OK;
}

enum pyr_err positions_save(struct forwarder *forwarder, struct pyr_error *reterr)
{
    struct position_page *page = malloc(sizeof *page);
    enum pyr_err err = PYR_OK;
    bool is_first = true;
    ASSERT(page);

    page->count = 0;
    for (size_t index = 0; index < forwarder->partition_count && err == PYR_OK; index++) {
        struct forward_partition *partition = forwarder->partitions[index];
        if (!partition->topic->is_deleted) {
            add_to_page(forwarder, partition, is_first, page);
            is_first = false;
        }
        if (page->count == POSITIONS_PAGE_MAX) {
            err = commit_page(forwarder, page, reterr);
        }
    }
    if (err == PYR_OK) {
        err = commit_page(forwarder, page, reterr);
    }
    free(page);
    return err;
}
