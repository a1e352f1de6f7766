/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loads a table from the files of a store that another process may have open.
 *
 * The result is a view without a log. It replays the whole log and ignores the table's snapshot,
 * because the writer replaces snapshots and compacts segments independently of each other.
 */
#include "base/reserved.h"
#include "embed/kv.h"
#include "embed/kv_catalog.h"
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

static enum pyr_err load_view(struct pyr_kv *view,
                              const char *path,
                              const char *name,
                              struct pyr_kv_options *options,
                              struct pyr_error *reterr)
{
    char log_name[LOG_NAME_BYTES_MAX];
    struct live_log live = {0};
    struct kv_definition definition = {0};

    TRY(log_format_name(name, 0, log_name, reterr));
    TRY(dir_check_embedded(view->io, path, reterr));
    enum pyr_err err = live_log_open(&live, view->io, path, log_name, reterr);
    if (err == PYR_OK) {
        err = kv_definition_apply(&definition, view->io, live.dir, options, reterr);
    }
    if (err == PYR_OK) {
        err = kv_view_init_engine(view, options, live.log->id, reterr);
    }
    if (err == PYR_OK) {
        err = replay_live_log(view, &live, reterr);
    }
    kv_definition_free(&definition, view->io);
    live_log_close(&live);
    return err;
}

enum pyr_err pyr_kv_open_read_only(const char *path,
                                   const char *name,
                                   const struct pyr_kv_options *options,
                                   struct pyr_kv **ret_view,
                                   struct pyr_error *reterr)
{
    struct pyr_kv_options effective;
    struct pyr_kv *view = nullptr;
    struct io *io = nullptr;

    if (!path || !name || !ret_view) {
        return err_set(reterr, PYR_ERR_INVALID, "path, name and ret_view must not be NULL");
    }
    pyr_kv_options_init(&effective);
    if (options) {
        TRY(RESERVED_CHECK(options, reterr));
        effective = *options;
    }

    TRY(io_create(&(struct io_options){.backend = IO_BACKEND_POSIX}, &io, reterr));
    enum pyr_err err = kv_view_create(io, nullptr, &view, reterr);
    if (err != PYR_OK) {
        io_destroy(io);
        return err;
    }
    err = load_view(view, path, name, &effective, reterr);
    if (err != PYR_OK) {
        pyr_kv_close(view);
        err_wrap(reterr, "read table '%s' of store '%s'", name, path);
        return err;
    }
    *ret_view = view;
    return PYR_OK;
}
