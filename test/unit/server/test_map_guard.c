/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests the SIGBUS guard against a real mapping of a truncated file.
 */
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include "lib/case.h"
#include "server/process/map_guard.h"

TEST(map_guard, copies_up_to_the_first_unreadable_page)
{
    size_t page = (size_t)sysconf(_SC_PAGESIZE);
    int file = memfd_create("segment", MFD_CLOEXEC);
    CHECK_INT(ftruncate(file, (off_t)(3 * page)), 0);
    CHECK_INT(pwrite(file, "last", 4, (off_t)page - 4), 4);
    uint8_t *map = mmap(nullptr, 3 * page, PROT_READ, MAP_SHARED, file, 0);
    struct bytes_mut to = {malloc(2 * page), 2 * page};
    CHECK(map != MAP_FAILED && to.data);
    struct sigaction before;
    CHECK_INT(sigaction(SIGBUS, nullptr, &before), 0);
    const struct segment_guard *guard = map_guard_install();
    CHECK_INT(guard->copy(guard, to, map + 10), to.count);

    CHECK_INT(ftruncate(file, (off_t)page), 0);

    CHECK_INT(guard->copy(guard, to, map + page - 4), 4);
    CHECK(memcmp(to.data, "last", 4) == 0);
    CHECK_INT(guard->copy(guard, to, map + page), 0); /* The signal was not left blocked. */
    CHECK_INT(sigaction(SIGBUS, &before, nullptr), 0);
    free(to.data);
    CHECK_INT(munmap(map, 3 * page), 0);
    CHECK_INT(close(file), 0);
}
