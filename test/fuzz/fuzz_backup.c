/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Fuzzes the commands that read a backup: list, verify, restore, and the end of create.
 *
 * The input is a manifest without its checksum, a NUL, and the data files in the order in which the
 * manifest names them. The target corrects all checksums.
 *
 * The first restore finds an empty schema registry. The second, of one topic, merges its schemas
 * with those that the first has written.
 */
#include <inttypes.h>

#include "admin/backup/internal.h"
#include "base/checksum.h"
#include "base/endian.h"
#include "cli/commands.h"
#include "fuzz/fake/cluster.h"
#include "fuzz/fake/command.h"
#include "fuzz/fake/table.h"
#include "fuzz/fuzz.h"
#include "fuzz/helpers.h"

/* The commands need a byte of memory for each data file that was ever written. */
enum { NEXT_FILE_MAX = 1000 };

static void seal_batches(struct bytes_mut rest)
{
    while (rest.count >= BATCH_HEADER_BYTES) {
        size_t bytes = BATCH_LENGTH_END + (size_t)get_be32(rest.data + BATCH_LENGTH_POSITION);
        if (bytes < BATCH_HEADER_BYTES || bytes > rest.count) {
            return;
        }
        const struct bytes covered = {rest.data + BATCH_ATTRIBUTES_POSITION,
                                      bytes - BATCH_ATTRIBUTES_POSITION};
        put_be32(rest.data + BATCH_CRC_POSITION, checksum_crc32c(0, covered));
        rest = (struct bytes_mut){rest.data + bytes, rest.count - bytes};
    }
}

/* Take each data file of @owner from @rest, and correct its entry in the manifest. */
static void store_files(const cJSON *owner, struct bytes *rest)
{
    for (cJSON *file = manifest_first(owner, "files"); cJSON_IsObject(file); file = file->next) {
        size_t bytes = MIN((size_t)manifest_number(file, "bytes"), rest->count);
        uint8_t *data = fuzz_copy((struct bytes){rest->data, bytes});
        const struct bytes content = {data, bytes};
        char checksum[17];

        *rest = bytes_after(*rest, bytes);
        seal_batches((struct bytes_mut){data, bytes});
        (void)snprintf(checksum, sizeof checksum, "%016" PRIx64, checksum_hash64(0, content));
        manifest_set(file, "checksum", cJSON_CreateString(checksum));
        manifest_set_number(file, "bytes", (int64_t)bytes);
        fake_store_put(backup_request(OBJECT_GET, BACKUP_DATA, manifest_number(file, "number")).key,
                       content);
        free(data);
    }
}

/* Store @manifest, which must have a field, as the last run and as run 1. */
static void store_backup(const cJSON *manifest, struct bytes files)
{
    char *text = nullptr;

    store_files(manifest_get(manifest, "access"), &files);
    for (const cJSON *topic = manifest_first(manifest, "topics"); topic; topic = topic->next) {
        for (const cJSON *one = manifest_first(topic, "partitions"); one; one = one->next) {
            store_files(one, &files);
        }
    }
    char *json = cJSON_PrintUnformatted(manifest);
    ASSERT(json && asprintf(&text, "{\"checksum\": \"%016" PRIx64 "\",\n%s",
                            checksum_hash64(0, bytes_of_text(json + 1)), json + 1) > 0);
    fake_store_put(BACKUP_MANIFEST, bytes_of_text(text));
    fake_store_put(backup_request(OBJECT_GET, BACKUP_RUN, 1).key, bytes_of_text(text));
    cJSON_free(json);
    free(text);
}

/* Do what `backup create` does with a manifest that it has loaded. */
static void try_update(struct backup *backup)
{
    struct pyr_error error = {.code = PYR_OK};
    cJSON *again = nullptr;

    enum pyr_err err = manifest_load(backup, BACKUP_MANIFEST, &backup->manifest, &error);
    fuzz_check_error(err, &error);
    if (err != PYR_OK) {
        return;
    }
    ASSERT(manifest_save(backup, BACKUP_MANIFEST, false, nullptr) == PYR_OK);
    ASSERT(manifest_load(backup, BACKUP_MANIFEST, &again, nullptr) == PYR_OK);
    ASSERT(manifest_number(again, "next_file") == manifest_number(backup->manifest, "next_file"));
    fuzz_check_error(backup_remove_unused(backup, &error), &error);
    cJSON_Delete(again);
    cJSON_Delete(backup->manifest);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t count)
{
    struct bytes rest = {data, count};
    const struct bytes text = fuzz_take_until(&rest, '\0');
    cJSON *manifest = cJSON_ParseWithLength((const char *)text.data, text.count);
    struct backup backup = {.io = fake_cluster_reset()->io, .store = fake_store_reset()};

    if (cJSON_IsObject(manifest) && manifest->child &&
        manifest_number(manifest, "next_file") <= NEXT_FILE_MAX) {
        store_backup(manifest, rest);
        (void)fake_command_run(&backup_list_command, "store");
        int status = fake_command_run(&backup_verify_command, "store");
        fake_table_reset();
        (void)fake_command_run(&backup_restore_command, count % 2 ? "store" : "--json store");
        (void)fake_command_run(&backup_restore_command, "--topic orders store");
        try_update(&backup);
        /* Removing the unused files must not damage an intact backup. */
        ASSERT(status != 0 || fake_command_run(&backup_verify_command, "store") == 0);
    }
    cJSON_Delete(manifest);
    return 0;
}
