/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Opens, describes and closes a struct pyr_arrow.
 */
#include "arrow/export.h"
#include "arrow/internal.h"
#include "base/assert.h"
#include "base/reserved.h"
#include "embed/kv_children.h"

static enum pyr_err set_up_arrow(struct pyr_arrow *arrow,
                                 const char *name,
                                 const struct pyr_arrow_options *options,
                                 struct pyr_error *reterr)
{
    struct arrow_source *source = &arrow->source;
    struct strbuf text = strbuf_of(source->name, sizeof source->name);

    arrow->columns.region = (struct region){.io = source->io, .bytes_max = ARROW_COLUMNS_BYTES_MAX};
    if (options) {
        TRY(RESERVED_CHECK(options, reterr));
        source->options = *options;
    }
    if (source->options.batch_rows == 0) {
        source->options.batch_rows = ARROW_BATCH_ROWS_DEFAULT;
    }
    if (source->options.start_ms == 0) {
        source->options.start_ms = INT64_MIN;
    }
    if (source->options.end_ms == 0) {
        source->options.end_ms = INT64_MAX;
    }
    if (!source->kv) {
        TRY(api_check_topic(name, reterr));
    }
    strbuf_put(&text, name);
    if (!source->kv) {
        TRY(arrow_source_resolve(source, reterr));
    }
    TRY(arrow_add_roots(arrow, reterr));
    return arrow_scan_open(&arrow->scan, source, reterr);
}

/* @kv is NULL for a topic. */
static enum pyr_err open_arrow(struct pyr_kv *kv,
                               const char *name,
                               struct pyr_client *client,
                               const struct pyr_arrow_options *options,
                               struct pyr_arrow **ret_arrow,
                               struct pyr_error *reterr)
{
    struct io *io = client ? client->io : nullptr;

    TRY(client ? api_check_fork(client, reterr)
               : io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, reterr));
    struct pyr_arrow *arrow = io_alloc(io, sizeof *arrow, alignof(struct pyr_arrow));
    if (!arrow) {
        if (!client) {
            io_destroy(io);
        }
        return err_set(reterr, PYR_ERR_NO_MEMORY, "out of memory for a reader");
    }
    arrow->source = (struct arrow_source){.io = io, .client = client, .kv = kv};
    kv_add_child(kv, KV_CHILD_QUERY);
    if (client) {
        arrow->handle.kind = "Arrow source";
        api_handle_add(client, &arrow->handle);
    }
    enum pyr_err err = set_up_arrow(arrow, name, options, reterr);
    if (err != PYR_OK) {
        IGNORE_ERROR(pyr_arrow_close(arrow, nullptr), "it has no readers");
        return err;
    }
    *ret_arrow = arrow;
    return PYR_OK;
}

enum pyr_err pyr_arrow_open_topic(struct pyr_client *client,
                                  const char *topic,
                                  const struct pyr_arrow_options *options,
                                  struct pyr_arrow **ret_arrow,
                                  struct pyr_error *reterr)
{
    ASSERT(client);
    return open_arrow(nullptr, topic, client, options, ret_arrow, reterr);
}

enum pyr_err pyr_arrow_open_table(struct pyr_kv *kv,
                                  const char *name,
                                  struct pyr_client *client,
                                  const struct pyr_arrow_options *options,
                                  struct pyr_arrow **ret_arrow,
                                  struct pyr_error *reterr)
{
    ASSERT(kv);
    return open_arrow(kv, name, client, options, ret_arrow, reterr);
}

enum pyr_err pyr_arrow_close(struct pyr_arrow *arrow, struct pyr_error *reterr)
{
    if (!arrow) {
        return PYR_OK;
    }
    if (arrow->reader_count > 0) {
        return err_set(
            reterr, PYR_ERR_INVALID,
            "cannot close the Arrow source while it has open readers (%u); close them first",
            arrow->reader_count);
    }
    struct pyr_kv *kv = arrow->source.kv;
    struct io *io = arrow->source.io;
    bool owns_io = !arrow->source.client;

    if (arrow->source.client) {
        api_handle_remove(arrow->source.client, &arrow->handle);
    }
    arrow_scan_close(&arrow->scan);
    arrow_source_free(&arrow->source);
    region_clear(&arrow->columns.region);
    io_free(io, arrow);
    if (owns_io) {
        io_destroy(io);
    }
    kv_remove_child(kv, KV_CHILD_QUERY);
    return PYR_OK;
}

const struct pyr_arrow_range *pyr_arrow_ranges(const struct pyr_arrow *arrow, size_t *ret_count)
{
    *ret_count = arrow->source.range_count;
    return arrow->source.ranges;
}

enum pyr_err arrow_check_prepared(const struct pyr_arrow *arrow, struct pyr_error *reterr)
{
    if (!arrow->is_prepared) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the columns are not known yet; call pyr_arrow_prepare until it is done");
    }
    return PYR_OK;
}

enum pyr_err pyr_arrow_schema(const struct pyr_arrow *arrow,
                              struct ArrowSchema *ret_schema,
                              struct pyr_error *reterr)
{
    TRY(arrow_check_prepared(arrow, reterr));
    return export_schema(&arrow->columns, ret_schema, reterr);
}
