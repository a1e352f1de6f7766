/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Downloads and verifies the items of the cache, each in a task.
 */
#include <inttypes.h>

#include "tier/host/cache_internal.h"

/* -- Verifying -- */

static void format_item_key(char *ret_key, const struct tier_item *item)
{
    if (item->kind == ITEM_MANIFEST) {
        tier_key_manifest(ret_key, &item->log, item->entry.stamp);
    } else {
        tier_key_data(ret_key, &item->log, item->entry.key_end, item->entry.stamp);
    }
}

/* Check that item->data, whose checksum is @crc, is what the item's entry describes, and decode an
 * index. */
static enum pyr_err item_verify(struct tier_item *item, uint32_t crc, struct pyr_error *reterr)
{
    const struct tier_entry *entry = &item->entry;
    const struct bytes data = {item->data.data, item->data.count};
    enum pyr_err err = PYR_OK;
    bool is_intact = false;
    char key[OBJECT_KEY_BYTES];

    if (item->kind == ITEM_BLOCK) {
        is_intact = data.count == entry->bytes &&
                    (crc == entry->crc || MUTANT(tier_skips_checksum)) &&
                    tier_block_is_valid(data, entry);
    } else {
        err = tier_index_decode(data, &item->log, &item->index);
        is_intact = err == PYR_OK && (item->kind == ITEM_MANIFEST
                                          ? tier_stamp_compare(item->index.stamp, entry->stamp) == 0
                                          : tier_index_is_child(&item->index, entry));
    }
    if (is_intact) {
        return PYR_OK;
    }
    format_item_key(key, item);
    if (err == PYR_ERR_VERSION) {
        return err_set(reterr, err, "object '%s' has a newer format; upgrade this node", key);
    }
    return err_set(reterr, PYR_ERR_CORRUPT, "object '%s' is damaged at or after byte %" PRIu32, key,
                   entry->position);
}

/* Make @item loaded or failed, and wake the readers that wait for it. */
static void item_finish(struct tier_item *item, enum item_state state)
{
    ASSERT((state == ITEM_LOADED) == (item->data.data != nullptr));

    if (state == ITEM_LOADED) {
        item->error.code = PYR_OK;
        item->is_failure_unseen = false;
    } else {
        item->session = 0;
    }
    item->used_turn = item->arrival_turn = item->pool->turn;
    tier_item_move(item, state, false);
    tier_cache_start_shrinker(item->pool->broker);
    LIST_FOREACH (link, &item->waiters) {
        const struct tier_reader *reader = container_of(link, struct tier_reader, wait_link);
        if (reader->task) {
            task_wake(reader->task);
        } else {
            hosted_wake(reader->hosted);
            reader->broker->service.needs_step = true;
        }
    }
}

enum pyr_err tier_item_accept(struct tier_item *item,
                              struct bytes_mut data,
                              uint32_t crc,
                              struct pyr_error *reterr)
{
    item->data = data;
    enum pyr_err err = item_verify(item, crc, reterr);
    if (err != PYR_OK) {
        io_free(item->pool->broker->io, data.data);
        item->data = (struct bytes_mut){0};
        return err;
    }
    item_finish(item, ITEM_LOADED);
    return PYR_OK;
}

struct bytes_mut tier_copy_manifest(struct io *io, struct bytes data)
{
    uint8_t *copy = data.count > 0 ? io_alloc_raw(io, data.count, sizeof(uint64_t)) : nullptr;

    return (struct bytes_mut){copy ? memcpy(copy, data.data, data.count) : nullptr, data.count};
}

/* -- The task -- */

/* After a failure, the item has given up its space. Load it again only if a reader cares. */
static enum task_result await_admission(struct task *task)
{
    struct tier_item *item = ((struct item_load *)task)->item;

    if (item->state == ITEM_FAILED) {
        if (item->pin_count == 0 && !item->was_asked_for) {
            return TASK_DONE;
        }
        item->used_turn = item->pool->turn; /* So that the queue does not drop it at once. */
        tier_item_move(item, ITEM_QUEUED, false);
        tier_pool_start_loads(item->pool);
    }
    item->was_asked_for = false;
    return item->state == ITEM_LOADING ? TASK_NEXT : TASK_WAIT;
}

static enum task_result download_item(struct task *task)
{
    struct item_load *load = (struct item_load *)task;
    const struct tier_entry *entry = &load->item->entry;
    struct object_request *request = &load->request;

    *request = (struct object_request){
        .verb = OBJECT_GET,
        .data = {io_alloc_raw(task->broker->io, entry->bytes, sizeof(uint64_t)), entry->bytes},
        .position = entry->position,
        /* All shards share the store's threads, which another account may be keeping busy. */
        .is_urgent = load->item->holder->counts[ITEM_LOADING] == 1};
    format_item_key(request->key, load->item);
    if (!request->data.data) {
        err_fill(&request->error, PYR_ERR_NO_MEMORY, "out of memory reading object '%s'",
                 request->key);
        return TASK_NEXT;
    }
    return task_object(task, request);
}

/* Return the bytes that @load has downloaded. The caller must free them. */
static struct bytes_mut take_download(struct item_load *load)
{
    const struct bytes_mut data = {load->request.data.data, load->request.count};

    if (load->item->kind == ITEM_MANIFEST) { /* Its size was unknown, so the buffer is too large. */
        const struct bytes_mut copy =
            tier_copy_manifest(load->task.broker->io, (struct bytes){data.data, data.count});
        if (copy.data) {
            return copy;
        }
    }
    load->request.data.data = nullptr;
    return data;
}

static enum task_result finish_load(struct task *task)
{
    struct item_load *load = (struct item_load *)task;
    struct tier_item *item = load->item;
    struct tier_pool *pool = item->pool;
    struct pyr_error *error = &load->request.error;
    ASSERT(item->state == ITEM_LOADING);

    if (error->code != PYR_ERR_TIMEOUT) {
        health_on_job(task->broker, nullptr, "remote_read_stalled", nullptr);
    }
    enum pyr_err err = error->code;
    if (err == PYR_OK) {
        err = tier_item_accept(item, take_download(load), load->request.crc, error);
    }
    bool is_loaded = err == PYR_OK;
    /* Single failures are routine on S3, and a download can be garbled on its way. */
    bool is_excused = task->failure_count == 0 && (err == PYR_ERR_IO || err == PYR_ERR_CORRUPT);
    if (!is_loaded && !is_excused) {
        item->error = *error;
        item->is_failure_unseen = item->pin_count == 0 && !load->has_reported_failure;
        load->has_reported_failure = true;
        item_finish(item, ITEM_FAILED);
    }
    if (is_loaded) { /* From here on, the item may be evicted. */
        item->load = nullptr;
        load->item = nullptr;
    }
    tier_pool_start_loads(pool);
    return is_loaded ? TASK_DONE : task_fail(task, "%s", error->message);
}

static void stop_load(struct task *task)
{
    struct tier_item *item = ((struct item_load *)task)->item;

    if (item) {
        item->load = nullptr;
    }
}

static void clear_load(struct task *task)
{
    struct item_load *load = (struct item_load *)task;

    io_free(task->broker->io, load->request.data.data);
    load->request.data.data = nullptr;
}

static const struct task_kind item_load_task = {
    .activity = "reading from the object store",
    .scope = TASK_SCOPE_SHARD,
    .bytes = sizeof(struct item_load),
    .steps = {await_admission, download_item, finish_load},
    .stop = stop_load,
    .clear = clear_load,
    .is_only_logged = true, /* The readers report the failures that they meet. */
};

void tier_item_load(struct tier_item *item)
{
    ASSERT(item->state == ITEM_QUEUED);

    if (!item->load) {
        item->load = task_start_on_shard(&item_load_task, item->pool->broker);
    }
    if (!item->load) {
        err_fill(&item->error, PYR_ERR_NO_MEMORY, "out of memory reading the object store");
        item_finish(item, ITEM_FAILED);
        return;
    }
    item->load->item = item;
    tier_item_move(item, ITEM_LOADING, false);
    task_wake(&item->load->task);
}
