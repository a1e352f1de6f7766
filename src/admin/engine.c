/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/engine.h"

#include <fnmatch.h>

#include "base/assert.h"
#include "base/time_units.h"
#include "io/io.h"
#include "io/system.h"

bool name_list_matches(const struct name_list *patterns, const char *name)
{
    for (size_t index = 0; index < patterns->count; index++) {
        if (fnmatch(patterns->names[index], name, 0) == 0) {
            return true;
        }
    }
    return false;
}

void reporter_notify(const struct reporter *reporter,
                     enum notice_kind kind,
                     const struct pyr_error *notice)
{
    ASSERT(notice->code != PYR_OK);

    if (reporter->on_notice) {
        reporter->on_notice(reporter->ctx, kind, notice);
    }
}

void reporter_progress(const struct reporter *reporter, const void *progress)
{
    if (reporter->on_progress) {
        reporter->on_progress(reporter->ctx, progress);
    }
}

void reporter_result(const struct reporter *reporter, const void *result)
{
    if (reporter->on_result) {
        reporter->on_result(reporter->ctx, result);
    }
}

bool reporter_is_interrupted(const struct reporter *reporter)
{
    return reporter->is_interrupted && reporter->is_interrupted(reporter->ctx);
}

void engine_sleep(struct client *client, uint32_t pause_ms)
{
    ASSERT(pause_ms > 0);

    kernel_sleep_until(client_deadline_ns(client, pause_ms));
}

enum pyr_err engine_pause(struct client *client, uint32_t pause_ms, struct pyr_error *reterr)
{
    uint64_t limit_ns = client_limit_ns(client);
    uint64_t end_ns = io_now_mono_ns(client_io(client)) + ((uint64_t)pause_ms * NS_PER_MS);
    if (limit_ns > 0 && end_ns >= limit_ns) {
        kernel_sleep_until(limit_ns);
        return err_set(reterr, PYR_ERR_TIMEOUT, "--timeout has passed");
    }
    kernel_sleep_until(end_ns);
    return PYR_OK;
}
