/* SPDX-License-Identifier: Apache-2.0 */
#include "fuzz/snapshot.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"

/* These symbols are NULL unless the build has coverage counters and LeakSanitizer. */
extern uint8_t counters_start[] __asm__("__start___sancov_cntrs") __attribute__((weak));
extern uint8_t counters_end[] __asm__("__stop___sancov_cntrs") __attribute__((weak));
size_t heap_bytes(void) __asm__("__sanitizer_get_current_allocated_bytes") __attribute__((weak));
void check_leaks(void) __asm__("__lsan_do_leak_check") __attribute__((weak));

static void run_child(const struct snapshot *snapshot, struct bytes input, size_t counter_count)
{
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL); /* The parent exits if an input takes too long. */
    size_t expected_bytes = heap_bytes() - snapshot->state_bytes;
    snapshot->run(snapshot->state, input);
    memcpy(snapshot->counters, counters_start, counter_count);
    if (heap_bytes() > expected_bytes) { /* The full check takes longer than most inputs. */
        check_leaks();
    }
    _exit(0);
}

void snapshot_run(struct snapshot *snapshot, struct bytes input)
{
    size_t counter_count = (uintptr_t)counters_end - (uintptr_t)counters_start;
    if (counter_count == 0 || !heap_bytes || !check_leaks) {
        snapshot->run(snapshot->create(), input);
        return;
    }
    if (!snapshot->state) {
        size_t before_bytes = heap_bytes();
        snapshot->state = snapshot->create();
        snapshot->state_bytes = heap_bytes() - before_bytes;
        snapshot->counters =
            mmap(nullptr, counter_count, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
        ASSERT(snapshot->counters != MAP_FAILED);
    }
    pid_t child = fork();
    ASSERT(child >= 0);
    if (child == 0) {
        run_child(snapshot, input, counter_count);
    }
    int status = 0;
    while (waitpid(child, &status, 0) < 0) {
        ASSERT(errno == EINTR);
    }
    if (status != 0) {
        abort(); /* The child has printed the reason. */
    }
    memcpy(counters_start, snapshot->counters, counter_count);
}
