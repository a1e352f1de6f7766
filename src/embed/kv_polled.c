/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The calls that only a polled table has. client/table/served.h explains how it works.
 */
#include "embed/kv.h"

static enum pyr_err check_polled(const struct pyr_kv *kv, struct pyr_error *reterr)
{
    TRY(kv_check_fork(kv, reterr));
    if (!kv->served || !kv->served->is_polled) {
        return err_set(reterr, PYR_ERR_INVALID,
                       "the table is not polled; open it with pyr_kv_connect and is_polled");
    }
    return PYR_OK;
}

enum pyr_err pyr_kv_descriptor(struct pyr_kv *kv, int *ret_fd, struct pyr_error *reterr)
{
    TRY(check_polled(kv, reterr));

    *ret_fd = kv->served->notifier.fd;
    return PYR_OK;
}

enum pyr_err pyr_kv_poll(struct pyr_kv *kv, int64_t timeout_ms, struct pyr_error *reterr)
{
    TRY(check_polled(kv, reterr));

    return served_poll(kv->served, timeout_ms, reterr);
}

enum pyr_err kv_check_write_start(const struct pyr_kv *kv,
                                  pyr_delivered *delivered,
                                  struct pyr_error *reterr)
{
    if (!delivered) {
        return err_set(reterr, PYR_ERR_INVALID, "a write needs a callback for its result");
    }
    return check_polled(kv, reterr);
}

enum pyr_err pyr_kv_write_start(struct pyr_kv *kv,
                                const struct pyr_kv_change *changes,
                                size_t count,
                                pyr_delivered *delivered,
                                void *ctx,
                                struct pyr_error *reterr)
{
    const struct kv_write_call call = {.writes = changes,
                                       .count = count,
                                       .delivered = delivered,
                                       .ctx = ctx};

    TRY(kv_check_write_start(kv, delivered, reterr));
    return kv_write_checked(kv, &call, nullptr, reterr);
}
