/* SPDX-License-Identifier: Apache-2.0 */
#include "io/fork_guard.h"

#include <errno.h>
#include <sys/mman.h>

#include "base/assert.h"
#include "base/bytes.h"

enum { FORK_MARK_BYTES = 4096 };

enum pyr_err fork_guard_create(const uint8_t **ret_mark, struct pyr_error *reterr)
{
    void *page =
        mmap(nullptr, FORK_MARK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (page == MAP_FAILED) {
        return err_set_errno(reterr, errno, "cannot map a page for fork detection");
    }
    *(uint8_t *)page = 1;
    /* If unsupported, forks go undetected. */
    (void)madvise(page, FORK_MARK_BYTES, MADV_WIPEONFORK);
    *ret_mark = page;
    return PYR_OK;
}

void fork_guard_free(const uint8_t *mark)
{
    if (mark) {
        ASSERT(fork_guard_is_owner(mark));
        (void)munmap(bytes_unconst(mark), FORK_MARK_BYTES);
    }
}
