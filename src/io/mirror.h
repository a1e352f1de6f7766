/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A mirrored file: a small file that is replaced atomically and kept twice, as `<name>` and
 * `<name>.copy`. It survives any damage to one of the two, including its deletion.
 *
 * To replace it: write and sync `<name>.new` and `<name>.copy.new`, rename both, and sync the
 * directory. A crash can leave one old and one new copy. Either is a valid outcome of a write that
 * did not finish, so a reader takes the first intact one. It then rewrites the other, or later
 * damage could bring back contents that were already replaced.
 *
 * Invariants:
 *   TWIN-1  After io_mirror_write() succeeds, the new contents survive any crash. Before that, a
 *           crash leaves either the old or the new contents.
 *   TWIN-2  Damage to one copy does not change what is read.
 *   TWIN-3  With `reserves_space`, each replacement creates the `.new` files again and preallocates
 *           them for the next one. A full disk therefore prevents neither startup nor the
 *           checkpoint that frees WAL files. Another writer can still take that space just before
 *           it is preallocated.
 *   TWIN-4  With `may_overwrite`, a write that finds the disk full overwrites the copies in place,
 *           one after the other, if they are identical and the size stays the same. That needs no
 *           free space on most file systems, but a crash can damage one copy. It is for the files
 *           that every start must write, which fit in one block.
 *
 * Threads: any; blocks.
 */
#pragma once

#include "io/io.h"

#define IO_MIRROR_SUFFIX ".copy"

struct io_mirror {
    struct io *io;
    const char *dir;
    const char *name;
    bool reserves_space; /* See TWIN-3. */
    bool may_overwrite;  /* See TWIN-4. */

    /* The remaining fields are only for reading. */
    bool is_read_only; /* Do not rewrite a damaged or outdated copy. */
    int64_t bytes_max;
    /* Returns PYR_OK if @data, the contents of the copy at @path, is intact. It is not called again
     * after that, so it may store what it has decoded. */
    enum pyr_err (*check)(void *ctx, struct bytes data, const char *path, struct pyr_error *reterr);
    void *ctx;
};

struct io_mirror_contents {
    struct bytes_mut data; /* The caller must free it with io_free(). */
    bool had_bad_copy;     /* The other copy was damaged, missing or different. */
};

/** Replace both copies with @data (TWIN-1). After PYR_ERR_DISK_FULL or PYR_ERR_NO_MEMORY the write
 * can be retried. After any other error it is unknown which version is durable. */
enum pyr_err io_mirror_write(const struct io_mirror *mirror,
                             struct bytes data,
                             struct pyr_error *reterr);

/** Read an intact copy (TWIN-2), and rewrite the other if it differs. Returns PYR_ERR_NOT_FOUND if
 * neither exists. If neither is intact, returns the error of the first one that exists. */
enum pyr_err io_mirror_read(const struct io_mirror *mirror,
                            struct io_mirror_contents *ret_contents,
                            struct pyr_error *reterr);

/** Return whether the directory entry @entry belongs to the mirrored file @name. */
bool io_mirror_owns(const char *name, const char *entry);
