/* SPDX-License-Identifier: Apache-2.0 */
#include "cli/cluster/bundle.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <zlib.h>

#include "base/assert.h"

enum { TAR_BLOCK_BYTES = 512, TAR_NAME_BYTES = 100 };

static const struct {
    const char *name;
    const char *path;
} bundled_pages[] = {
    {"config.json", "/debug/config"},
    {"host.json", "/debug/host"},
    {"metrics.txt", "/metrics"},
    {"status.json", "/status"},
    {"history.json", "/history"},
    {"why.json", "/api/v1/why"},
    {"topics.json", "/api/v1/topics?internal=1"},
    {"slow.json", "/debug/slow"},
    {"memory.json", "/debug/memory"},
    {"locks.json", "/debug/locks"},
    {"io.json", "/debug/io"},
    {"cache.json", "/debug/cache"},
    {"heap.pprof", "/debug/pprof/heap"},
    {"mutex.pprof", "/debug/pprof/mutex"},
    {"cpu.pprof", "/debug/pprof/profile?seconds=2"},
};

/* Append a file in the ustar format. zlib remembers a write error until gzclose. */
static void tar_put(gzFile archive, const char *name, const char *data, size_t bytes)
{
    char block[TAR_BLOCK_BYTES] = {0};
    unsigned sum = 0;
    (void)snprintf(block, TAR_NAME_BYTES, "pyralog-bundle/%s", name);
    /* Mode, owner, group, length, time, a blank checksum, and the type of a regular file. */
    (void)snprintf(block + TAR_NAME_BYTES, sizeof block - TAR_NAME_BYTES,
                   "0000600 0000000 0000000 %011zo %011" PRIo64 "         0", bytes,
                   (uint64_t)time(nullptr));
    (void)snprintf(block + 257, 9, "ustar%c00", 0);
    for (size_t index = 0; index < sizeof block; index++) {
        sum += (uint8_t)block[index];
    }
    (void)snprintf(block + 148, 7, "%06o", sum & 0777777U);
    (void)gzwrite(archive, block, sizeof block);
    (void)gzwrite(archive, data, (unsigned)bytes);
    memset(block, 0, sizeof block);
    (void)gzwrite(archive, block, (unsigned)(-bytes % sizeof block));
}

static void put_node(gzFile archive, const struct node_readings *node)
{
    for (size_t index = 0; index < COUNT_OF(bundled_pages); index++) {
        char name[TAR_NAME_BYTES / 2];
        struct pyr_error error;
        struct http_page page = {0};
        enum pyr_err err = readings_get_page(node, bundled_pages[index].path, &page, &error);
        (void)snprintf(name, sizeof name, "node%" PRId32 "/%s%s", node->id.value,
                       bundled_pages[index].name, err == PYR_OK ? "" : ".error");
        if (err == PYR_OK) {
            tar_put(archive, name, page.text, page.bytes);
        } else {
            tar_put(archive, name, error.message, strlen(error.message));
        }
        free(page.text);
    }
}

enum pyr_err bundle_write(const char *path,
                          const struct diagnosis *diagnosis,
                          struct pyr_error *reterr)
{
    static const char end[2 * TAR_BLOCK_BYTES];
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, S_IRUSR | S_IWUSR);
    if (fd < 0) {
        return err_set_errno(reterr, errno, "create %s", path);
    }
    gzFile archive = gzdopen(fd, "wb");
    ASSERT(archive != nullptr);
    char *report = nullptr;
    size_t bytes = 0;
    FILE *out = open_memstream(&report, &bytes);
    ASSERT(out != nullptr);
    struct json json = json_start(out);

    diagnosis_put_json(&json, diagnosis);
    json_finish(&json);
    (void)fclose(out);
    tar_put(archive, "doctor.json", report, bytes);
    free(report);
    for (uint32_t index = 0; index < diagnosis->readings->count; index++) {
        if (diagnosis->readings->nodes[index].error.code == PYR_OK) {
            put_node(archive, &diagnosis->readings->nodes[index]);
        }
    }
    bool is_written = gzwrite(archive, end, sizeof end) == (int)sizeof end;
    if (gzclose(archive) != Z_OK || !is_written) {
        int error = errno;
        (void)unlink(path);
        return err_set_errno(reterr, error, "write %s", path);
    }
    return PYR_OK;
}
