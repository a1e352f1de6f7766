/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An object store in a directory: each key is a file. Several processes may share the directory.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <unistd.h>

#include "io/by_path.h"
#include "io/full_io.h"
#include "objstore/internal.h"

/* The name of an unfinished upload continues with the time at which it started. */
#define TEMPORARY ".pyralog-upload-"

enum { TEMPORARY_AGE_MS_MAX = 3600000, CREATE_TRIES = 8 };

struct object_path {
    struct io *io;
    char text[PATH_BYTES_MAX + sizeof(struct io_entry)];
    size_t root_bytes; /* The position of the slash before the key. */
};

/* Call @visit for each parent directory of @path that has at least @bytes_min, from the top. */
static int visit_parents(struct object_path *path,
                         size_t bytes_min,
                         int (*visit)(struct io *io, const char *dir))
{
    for (char *slash = strchr(path->text + bytes_min, '/'); slash; slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        int error = visit(path->io, path->text);
        *slash = '/';
        TRY_ERRNO(error == EEXIST ? 0 : error);
    }
    return 0;
}

static int write_file(struct object_path *path,
                      const char *temporary,
                      const struct object_request *request)
{
    struct io_file *file = nullptr;
    TRY_ERRNO(visit_parents(path, path->root_bytes + 1, io_create_dir));
    TRY_ERRNO(
        io_open(path->io, temporary, IO_OPEN_WRITE | IO_OPEN_CREATE | IO_OPEN_EXCLUSIVE, &file));
    int error = io_write_whole(path->io, file,
                               (struct bytes){request->data.data, request->data.count}, 0, false);
    error = error != 0 ? error : io_sync(path->io, file);
    io_close(path->io, file);
    TRY_ERRNO(error);
    unsigned flags = request->is_exclusive ? RENAME_NOREPLACE : 0;
    /* NFS lacks RENAME_NOREPLACE, and some other file systems lack hard links. */
    if (renameat2(AT_FDCWD, temporary, AT_FDCWD, path->text, flags) != 0 &&
        (errno != EINVAL || link(temporary, path->text) != 0)) {
        return errno;
    }
    /* Another writer may have created a parent without having synced it yet. */
    return visit_parents(path, path->root_bytes, io_sync_dir);
}

static int put(struct object_path *path, const struct object_request *request)
{
    char temporary[sizeof path->text];
    struct strbuf name = strbuf_of(temporary, sizeof temporary);
    strbuf_format(&name, "%.*s/" TEMPORARY "%" PRId64 "-%" PRIx64,
                  (int)(strrchr(path->text, '/') - path->text), path->text,
                  io_now_wall_ms(path->io), io_random_seed(path->io));
    int error = ENOENT;
    /* A concurrent DELETE removes directories that are still empty. */
    for (uint32_t tries = 0; error == ENOENT && tries < CREATE_TRIES; tries++) {
        error = write_file(path, temporary, request);
        (void)unlink(temporary);
    }
    return error;
}

static int remove_file(struct object_path *path)
{
    TRY_ERRNO(io_remove(path->io, path->text));
    for (char *slash = strrchr(path->text, '/'); slash; slash = strrchr(path->text, '/')) {
        *slash = '\0';
        if (slash == path->text + path->root_bytes || rmdir(path->text) != 0) {
            break;
        }
    }
    return io_sync_dir(path->io, path->text);
}

/* Return whether @key, or a key in the directory @key, can follow @after in a walk by name. */
static bool can_follow(const char *key, const char *after, bool is_dir)
{
    for (; *key && *key == *after; key++, after++) {
    }
    if (!*key) {
        return is_dir && (!*after || *after == '/');
    }
    return !*after || *after == '/' || (*key != '/' && (uint8_t)*key > (uint8_t)*after);
}

/* List the @entry at @path if it is wanted. Return whether the walk must enter it. */
static bool list_entry(const struct object_path *path,
                       const struct io_entry *entry,
                       struct object_request *request)
{
    const char *key = path->text + path->root_bytes + 1;
    bool is_dir = entry->kind == IO_KIND_DIR;
    if (strncmp(entry->name, TEMPORARY, strlen(TEMPORARY)) == 0 &&
        strtoll(entry->name + strlen(TEMPORARY), nullptr, 10) <
            io_now_wall_ms(path->io) - TEMPORARY_AGE_MS_MAX) {
        (void)unlink(path->text);
    }
    if (entry->name[0] == '.' || strlen(key) >= OBJECT_KEY_BYTES ||
        !can_follow(key, request->after, is_dir)) {
        return false;
    }
    if (!is_dir) {
        memcpy(request->data.data + OBJECT_KEY_BYTES * request->count++, key, strlen(key) + 1);
    }
    return is_dir;
}

static int list_directory(struct object_path *path, struct object_request *request)
{
    struct level {
        struct io_entries entries;
        size_t next;
        size_t path_bytes;
    } levels[OBJECT_KEY_BYTES / 2 + 1] = {{.path_bytes = strlen(path->text) - 1}};

    TRY_ERRNO(io_list(path->io, path->text, &levels[0].entries));
    int error = 0;
    for (size_t depth = 1; depth > 0;) {
        struct level *level = &levels[depth - 1];
        if (level->next == level->entries.count || (error != 0 && error != ENOENT) ||
            request->count == request->data.count / OBJECT_KEY_BYTES) {
            io_entries_free(path->io, &levels[--depth].entries);
            continue;
        }
        const struct io_entry *entry = &level->entries.rows[level->next++];
        (void)snprintf(path->text + level->path_bytes, sizeof path->text - level->path_bytes, "/%s",
                       entry->name);
        if (list_entry(path, entry, request)) {
            levels[depth] = (struct level){.path_bytes = strlen(path->text)};
            error = io_list(path->io, path->text, &levels[depth++].entries);
        }
    }
    return error;
}

/* A missing root must not look like a missing key or an empty store. */
static enum pyr_err check_root(const struct store_client *client, struct pyr_error *reterr)
{
    if (access(client->url, F_OK) != 0 && errno == ENOENT) {
        return err_set(reterr, PYR_ERR_IO, "the store's directory is missing; create or mount it");
    }
    return PYR_OK;
}

enum pyr_err directory_run(const struct store_client *client, struct object_request *request)
{
    struct object_path path = {.io = client->io, .root_bytes = strlen(client->url)};
    enum object_verb verb = request->verb;
    (void)snprintf(path.text, sizeof path.text, "%s/%s", client->url, request->key);
    TRY(check_root(client, &request->error));
    int error = verb == OBJECT_PUT      ? put(&path, request)
                : verb == OBJECT_DELETE ? remove_file(&path)
                : verb == OBJECT_LIST   ? list_directory(&path, request)
                                        : io_path_read(path.io, path.text, request->data,
                                                       (int64_t)request->position, &request->count);
    TRY(check_root(client, &request->error));
    if (error == ENOENT && verb == OBJECT_GET) {
        return err_set(&request->error, PYR_ERR_NOT_FOUND, "the object does not exist");
    }
    if (error == 0 || (error == ENOENT && verb != OBJECT_PUT)) {
        return PYR_OK;
    }
    enum pyr_err err = error == EEXIST   ? PYR_ERR_EXISTS
                       : error == EACCES ? PYR_ERR_DENIED
                                         : PYR_ERR_IO;
    return err_set(&request->error, err, "%s", strerror(error));
}
