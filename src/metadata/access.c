/* SPDX-License-Identifier: Apache-2.0 */
#include "metadata/access.h"

enum pyr_err cluster_access_alter(const struct controller_ctx *ctx,
                                  const struct request_id *id,
                                  struct access_table changes,
                                  struct controller_result *ret_result,
                                  struct pyr_error *reterr)
{
    uint32_t count = metadata_image_counts(ctx->meta).access_entries;
    TRY(cluster_begin_alteration(ctx, id, ret_result, reterr));
    if (ret_result->is_retry) {
        return PYR_OK;
    }
    for (uint32_t index = 0; index < changes.count; index++) {
        const struct wire_access *entry = &changes.entries[index];
        const struct metadata_record record = {.kind = METADATA_RECORD_ACCESS,
                                               .is_tombstone = entry->is_deletion,
                                               .as.access = *entry};
        TRY(access_check(entry, reterr));
        if (!entry->is_deletion && !metadata_image_has_access(ctx->meta, entry) &&
            ++count > WIRE_ACCESS_ENTRIES_MAX) {
            return err_set(
                reterr, PYR_ERR_TOO_LARGE,
                "a cluster can have at most %d credentials, quotas and ACLs; delete some",
                WIRE_ACCESS_ENTRIES_MAX);
        }
        TRY(controller_result_add(ret_result, &record, reterr));
    }
    TRY(cluster_expire_requests(ctx, ret_result, reterr));
    controller_result_finish(ret_result);
    return PYR_OK;
}
