/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Backs up and restores users, quotas and ACLs. They are kept in a separate data file, so that the
 * manifest holds no secrets. That file is encoded as one message of Pyralog's native protocol.
 */
#include "client/admin/access.h"

#include <stdlib.h>

#include "admin/backup/internal.h"
#include "io/io.h"
#include "security/access.h"

static void report_access(const struct backup *backup,
                          enum backup_action action,
                          const struct wire_access_response *list)
{
    uint64_t counts[ACCESS_ACL + 1] = {0};
    for (uint32_t index = 0; index < list->row_count; index++) {
        counts[list->rows[index].kind <= ACCESS_ACL ? list->rows[index].kind : 0]++;
    }
    const struct backup_result result = {
        .kind = BACKUP_RESULT_ACCESS,
        .action = action,
        .as.access = {.credential_count = counts[ACCESS_CREDENTIAL],
                      .quota_count = counts[ACCESS_QUOTA],
                      .acl_count = counts[ACCESS_ACL]}};
    reporter_result(&backup->reporter, &result);
}

static enum pyr_err save_access(struct backup *backup,
                                const struct wire_access_response *list,
                                struct pyr_error *reterr)
{
    const struct wire_message message = {
        .kind = WIRE_ACCESS_LIST_RESPONSE,
        .version = WIRE_VERSION_BASE,
        .as.access_response = {.rows = list->rows, .row_count = list->row_count}};
    cJSON *access = manifest_set(backup->manifest, "access", cJSON_CreateObject());
    manifest_set(access, "files", cJSON_CreateArray());
    if (list->row_count == 0) {
        return PYR_OK;
    }
    size_t bytes = wire_head_bytes(&message);
    uint8_t *frame = malloc(bytes);
    ASSERT(frame);
    enum pyr_err err = wire_encode(&message, (struct bytes_mut){frame, bytes}, &bytes, reterr);
    if (err == PYR_OK) {
        err = backup_file_write(backup, access, (struct bytes_mut){frame, bytes}, 0, reterr);
    }
    free(frame);
    TRY(err);
    report_access(backup, BACKUP_COPIED, list);
    return PYR_OK;
}

const cJSON *backup_access_file(const struct backup *backup)
{
    return manifest_first(manifest_get(backup->manifest, "access"), "files");
}

enum pyr_err backup_access_copy(struct backup *backup, struct pyr_error *reterr)
{
    struct client_call call;
    enum pyr_err err = client_access_list(
        backup->client, (struct wire_access_list){.with_secrets = true}, &call, reterr);
    if (err == PYR_OK) {
        backup->is_superuser = true;
        err = save_access(backup, &call.response.as.access_response, reterr);
    } else if (err == PYR_ERR_DENIED) {
        err_fill(reterr, err,
                 "warning: users, quotas and ACLs are left out, because only a superuser may "
                 "read them%s",
                 backup_access_file(backup) ? "; the backup keeps its older copy of them" : "");
        backup_warn(backup, reterr, false);
        err = PYR_OK;
    }
    client_call_release(backup->client, &call);
    return err;
}

enum pyr_err backup_access_load(struct backup *backup,
                                bool restores,
                                bool reports,
                                struct pyr_error *reterr)
{
    const cJSON *file = backup->options.topics.count == 0 ? backup_access_file(backup) : nullptr;
    struct bytes_mut data = {0};
    struct wire_message message;
    const struct wire_access_response *list = &message.as.access_response;
    if (!file) {
        return PYR_OK;
    }
    TRY_WRAP(backup_file_read(backup, file, &data, reterr), reterr, "users, quotas and ACLs");
    struct wire_arena arena = {.bytes = data.count * WIRE_ARENA_FACTOR};
    arena.data = malloc(arena.bytes + 1);
    ASSERT(arena.data);
    enum pyr_err err = wire_decode((struct bytes){data.data, data.count}, &arena, &message, reterr);
    if (err == PYR_OK && message.kind != WIRE_ACCESS_LIST_RESPONSE) {
        err = err_set(reterr, PYR_ERR_CORRUPT, "the file is not a list of users and ACLs");
    } else if (err == PYR_OK && restores) {
        err = client_access_alter(backup->client, list->rows, list->row_count, reterr);
    }
    if (err != PYR_OK) {
        err_wrap(reterr, "users, quotas and ACLs");
    } else if (reports) {
        report_access(backup, restores ? BACKUP_RESTORED : BACKUP_VERIFIED, list);
    }
    free(arena.data);
    io_free(backup->io, data.data);
    return err;
}
