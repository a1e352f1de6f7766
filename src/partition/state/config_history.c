/* SPDX-License-Identifier: Apache-2.0 */
#include "partition/state/config_history.h"

#include <string.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/mutant.h"
#include "io/grow.h"

enum {
    CONFIG_ROWS_FIRST = 2,
    FLAG_UNCLEAN = 1,
    CONFIG_HEAD_BYTES = 5,
    MEMBER_BYTES = 2 + STORAGE_ID_BYTES,
};

static_assert(1 + QUORUM_CONFIGURATIONS_MAX *
                          (CONFIG_HEAD_BYTES +
                           (QUORUM_VOTERS_MAX + QUORUM_LEARNERS_MAX) * MEMBER_BYTES) <=
                  CONTROL_CONFIG_BYTES_MAX,
              "the largest configuration fits");

/* -- Rows -- */

void config_history_init(struct config_history *membership, struct io *io)
{
    *membership = (struct config_history){.io = io};
}

void config_history_deinit(struct config_history *membership)
{
    ASSERT(membership->io || !membership->rows);

    if (membership->io) {
        io_free(membership->io, membership->rows);
    }
    *membership = (struct config_history){.io = membership->io};
}

const struct config_history_row *config_history_newest(const struct config_history *membership)
{
    ASSERT(membership->rows || membership->count == 0);

    return membership->count > 0 ? &membership->rows[membership->count - 1] : nullptr;
}

const struct config_history_row *config_history_at(const struct config_history *membership,
                                                   int64_t offset)
{
    uint32_t count = membership->count;
    while (count > 0 && membership->rows[count - 1].offset_end > offset) {
        count--;
    }
    return count > 0 ? &membership->rows[count - 1] : nullptr;
}

enum pyr_err config_history_reserve(struct config_history *membership, uint32_t count)
{
    ASSERT(membership->io);
    ASSERT(membership->count <= membership->count_max);

    if (membership->count_max - membership->count >= count) {
        return PYR_OK;
    }
    uint32_t wanted = membership->count + MAX(count, CONFIG_ROWS_FIRST);
    if (!IO_RESIZE(membership->io, &membership->rows, membership->count, wanted)) {
        return PYR_ERR_NO_MEMORY;
    }
    membership->count_max = wanted;
    return PYR_OK;
}

/* Drop the configurations before the newest committed one. */
static void drop_superseded_rows(struct config_history *membership)
{
    uint32_t old = 0;
    while (old + 1 < membership->count &&
           membership->rows[old + 1].offset_end <= membership->committed) {
        old++;
    }
    if (old > 0) {
        membership->count -= old;
        memmove(membership->rows, membership->rows + old,
                membership->count * sizeof *membership->rows);
    }
}

enum pyr_err config_history_start(struct config_history *membership,
                                  const struct config_history_row *row,
                                  int64_t offset,
                                  int64_t committed)
{
    ASSERT(!membership->is_known);

    membership->count = 0;
    if (row) {
        TRY(config_history_reserve(membership, 1));
    }
    config_history_reset(membership, row, offset);
    membership->committed = committed;
    return PYR_OK;
}

void config_history_reset(struct config_history *membership,
                          const struct config_history_row *row,
                          int64_t offset)
{
    ASSERT(membership->count_max > 0 || !row);
    ASSERT(!row || row->offset_end <= offset);

    membership->offset_end = offset;
    membership->committed = offset;
    membership->count = 0;
    if (row) {
        membership->rows[membership->count++] = *row;
    }
    membership->changes++;
}

enum pyr_err config_history_append(struct config_history *membership,
                                   struct bytes batch,
                                   const struct batch_header *header)
{
    struct config_history_row row;
    ASSERT(header->bytes <= batch.count);
    ASSERT(header->base_offset <= membership->offset_end);

    int64_t end = batch_offset_end(header);
    if (header->base_offset < membership->offset_end) {
        membership->offset_end = MAX(end, membership->offset_end);
        return PYR_OK;
    }
    if (batch_is_control(header) && config_history_read_batch(batch, header, &row)) {
        drop_superseded_rows(membership);
        TRY(config_history_reserve(membership, 1));
        membership->rows[membership->count++] = row;
        membership->changes++;
    }
    membership->offset_end = end;
    return PYR_OK;
}

void config_history_truncate(struct config_history *membership, int64_t offset)
{
    ASSERT(offset >= 0);

    /* Never drop committed configurations. @offset can be below the commit offset only if the log
     * was reset or damaged, and has not yet grown back to the offset of its snapshot. */
    offset = MAX(offset, membership->committed);
    if (offset >= membership->offset_end) {
        return;
    }
    membership->offset_end = offset;
    while (membership->count > 0 &&
           membership->rows[membership->count - 1].offset_end > offset && /* MBS-1 */
           !MUTANT(truncate_keeps_config)) {
        membership->count--;
        membership->changes++;
    }
}

void config_history_commit(struct config_history *membership, int64_t offset)
{
    ASSERT(offset >= 0);

    if (offset > membership->committed) {
        membership->committed = offset;
        drop_superseded_rows(membership);
    }
}

/* -- Encoding -- */

static uint8_t *replica_ids_put(uint8_t *to, const struct replica_id *members, int32_t count)
{
    ASSERT(count <= QUORUM_VOTERS_MAX);

    for (int32_t index = 0; index < count; index++, to += MEMBER_BYTES) {
        put_be16(to, (uint16_t)members[index].node.value);
        memcpy(to + 2, members[index].storage.value, STORAGE_ID_BYTES);
    }
    return to;
}

static uint8_t *config_put(uint8_t *to, const struct quorum_config *config)
{
    ASSERT(quorum_config_check(config, nullptr) == PYR_OK); /* MBS-2 */

    to[0] = (uint8_t)config->rules.voter_count;
    to[1] = (uint8_t)config->rules.write_quorum;
    to[2] = (uint8_t)config->rules.read_quorum;
    to[3] = config->rules.unclean_election ? FLAG_UNCLEAN : 0;
    to[4] = (uint8_t)config->learner_count;
    to = replica_ids_put(to + CONFIG_HEAD_BYTES, config->voters, config->rules.voter_count);
    return replica_ids_put(to, config->learners, config->learner_count);
}

size_t config_history_write(const struct config_history_row *row, struct bytes_mut out)
{
    ASSERT(out.count >= CONTROL_CONFIG_BYTES_MAX);

    out.data[0] = row->is_joint ? 2 : 1;
    uint8_t *end = config_put(out.data + 1, &row->config);
    if (row->is_joint) {
        end = config_put(end, &row->next);
    }
    ASSERT((size_t)(end - out.data) <= CONTROL_CONFIG_BYTES_MAX);
    return (size_t)(end - out.data);
}

static void replica_ids_get(const uint8_t *from, struct replica_id *members, int32_t count)
{
    ASSERT(count <= QUORUM_VOTERS_MAX);

    for (int32_t index = 0; index < count; index++, from += MEMBER_BYTES) {
        members[index].node.value = get_be16(from);
        memcpy(members[index].storage.value, from + 2, STORAGE_ID_BYTES);
    }
}

/* Decode a configuration from the front of @from. Returns false if it is invalid. */
static bool config_get(struct bytes *from, struct quorum_config *ret_config)
{
    ASSERT(from->data || from->count == 0);
    static_assert(QUORUM_LEARNERS_MAX == QUORUM_VOTERS_MAX, "one bound for both lists");

    if (from->count < CONFIG_HEAD_BYTES || from->data[0] > QUORUM_VOTERS_MAX ||
        from->data[4] > QUORUM_LEARNERS_MAX || from->data[3] > FLAG_UNCLEAN) {
        return false;
    }
    struct quorum_config config = {.rules = {.voter_count = from->data[0],
                                             .write_quorum = from->data[1],
                                             .read_quorum = from->data[2],
                                             .unclean_election = from->data[3] == FLAG_UNCLEAN},
                                   .learner_count = from->data[4]};
    size_t voters_bytes = (size_t)config.rules.voter_count * MEMBER_BYTES;
    size_t bytes = CONFIG_HEAD_BYTES + voters_bytes + (size_t)config.learner_count * MEMBER_BYTES;
    if (from->count < bytes) {
        return false;
    }
    replica_ids_get(from->data + CONFIG_HEAD_BYTES, config.voters, config.rules.voter_count);
    replica_ids_get(from->data + CONFIG_HEAD_BYTES + voters_bytes, config.learners,
                    config.learner_count);
    *from = bytes_after(*from, bytes);
    *ret_config = config;
    return quorum_config_check(&config, nullptr) == PYR_OK; /* MBS-2 */
}

bool config_history_read(struct bytes from, struct config_history_row *ret_row)
{
    ASSERT(from.data || from.count == 0);

    if (from.count == 0 || from.data[0] < 1 || from.data[0] > QUORUM_CONFIGURATIONS_MAX) {
        return false;
    }
    struct config_history_row row = {.is_joint = from.data[0] > 1};
    from = bytes_after(from, 1);
    bool is_read =
        config_get(&from, &row.config) && (!row.is_joint || config_get(&from, &row.next));
    if (!is_read || from.count > 0) {
        return false;
    }
    *ret_row = row;
    return true;
}

bool config_history_read_batch(struct bytes batch,
                               const struct batch_header *header,
                               struct config_history_row *ret_row)
{
    struct control control;
    ASSERT(header->bytes <= batch.count);

    bool is_config = control_read(batch, header, &control) && control.type == CONTROL_CONFIG &&
                     config_history_read(control.as.config, ret_row);
    if (is_config) {
        ret_row->offset_end = batch_offset_end(header);
    }
    return is_config;
}
