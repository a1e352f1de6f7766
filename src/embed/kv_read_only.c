/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a table from the files of a store that another process may have open.
 *
 * The result is a view without a log. It replays the whole log and ignores the table's snapshot,
 * because the writer replaces snapshots and compacts segments independently of each other.
 */
#include "base/reserved.h"
#include "embed/kv.h"
#include "io/system.h"
#include "partition/offline/live_log.h"

static enum pyr_err replay_live_log(struct pyr_kv *view,
                                    struct live_log *live,
                                    struct pyr_error *reterr)
{
    struct bytes batches;

    view->offset_end = live->log->offset_start;
    kv_bulk_load_begin(&view->engine);
    TRY(live_log_next(live, &batches, reterr));
    while (batches.count > 0) {
        TRY(kv_bulk_load(&view->engine, batches, &view->offset_end, reterr));
        TRY(live_log_next(live, &batches, reterr));
    }
    TRY(kv_bulk_load_finish(&view->engine, view->offset_end, reterr));
    return kv_engine_end_load(&view->engine, reterr);
}

/* Check that the log in @dir is a table, and give @options its indexes if they have none. */
static enum pyr_err apply_definition(struct pyr_kv *view,
                                     const char *dir,
                                     const char *name,
                                     struct pyr_kv_options *options,
                                     struct pyr_error *reterr)
{
    struct log_definition *definition = &view->definition;

    TRY(definition_load(definition, view->io, dir, reterr));
    TRY(definition_check_kind(definition, DEFINITION_TABLE, name, reterr));
    if (options->index_count == 0 && !options->replace_options) {
        options->indexes = definition->indexes;
        options->index_count = definition->index_count;
    }
    return PYR_OK;
}

static enum pyr_err load_view(struct pyr_kv *view,
                              const char *path,
                              const char *name,
                              struct pyr_kv_options *options,
                              struct pyr_error *reterr)
{
    char log_name[LOG_NAME_BYTES_MAX];
    struct live_log live = {0};

    TRY(log_format_name(name, 0, log_name, reterr));
    TRY(dir_check_embedded(view->io, path, reterr));
    TRY(err_check_errno(reterr, kernel_anchor_dir(view->io, path), "open '%s'", path));
    enum pyr_err err = live_log_open(&live, view->io, path, log_name, reterr);
    if (err == PYR_OK) {
        err = apply_definition(view, live.dir, log_name, options, reterr);
    }
    if (err == PYR_OK) {
        err = kv_view_init_engine(view, options, live.log->id, reterr);
    }
    if (err == PYR_OK) {
        err = replay_live_log(view, &live, reterr);
    }
    live_log_close(&live);
    return err;
}

enum pyr_err pyr_kv_open_read_only(const char *path,
                                   const char *name,
                                   const struct pyr_kv_options *options,
                                   struct pyr_kv **ret_view,
                                   struct pyr_error *reterr)
{
    struct pyr_kv_options effective = options ? *options : (struct pyr_kv_options){0};
    struct pyr_kv *view = nullptr;
    struct io *io = nullptr;

    if (!path || !name || !ret_view) {
        return err_set(reterr, PYR_ERR_INVALID, "path, name and ret_view must not be NULL");
    }
    TRY(RESERVED_CHECK(&effective, reterr));

    TRY(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, reterr));
    enum pyr_err err = kv_view_create(io, nullptr, &view, reterr);
    if (err != PYR_OK) {
        io_destroy(io);
        return err;
    }
    err = kv_explain_no_memory(io, 0, load_view(view, path, name, &effective, reterr), reterr);
    if (err != PYR_OK) {
        IGNORE_ERROR(pyr_kv_close(view, nullptr), "a view has no writes");
        err_wrap(reterr, "read table '%s' of store '%s'", name, path);
        return err;
    }
    *ret_view = view;
    return PYR_OK;
}
