/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Kills a writer with SIGKILL at random moments, on a real disk. Its acknowledgements reach this
 * process through a pipe, and after each kill another process verifies that every acknowledged
 * record is present. The directory is reused across rounds, so recovery also runs on the results of
 * earlier recoveries. Small files force frequent segment rolls, WAL recycling and checkpoints.
 *
 * A kill preserves the page cache, so this tests the order of operations; power loss is
 * tested on the simulated disk.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/prng.h"
#include "lib/case.h"
#include "program.h"

/* Rounds of a default run. */
enum { ROUNDS = 12 };

/* Maximum delay between the first acknowledgement and the kill. */
enum { KILL_MS_MAX = 300 };

/* Number of kills during resharding, and their maximum delay. */
enum { CHANGES = 12, CHANGE_KILL_MS_MAX = 200 };

static uint64_t now_ms(void)
{
    struct timespec now;
    CHECK_INT(clock_gettime(CLOCK_MONOTONIC, &now), 0);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* Copy the child's acknowledgements from @fd to @acks until end of file, killing it @kill_ms after
 * the first one. Returns the bytes copied. */
static size_t acks_copy(int fd, int acks, pid_t child, uint64_t kill_ms)
{
    uint64_t kill_at = UINT64_MAX;
    size_t copied = 0;
    for (;;) {
        uint64_t now = now_ms();
        if (kill_at != UINT64_MAX && now >= kill_at) {
            CHECK_INT(kill(child, SIGKILL), 0);
            kill_at = UINT64_MAX;
        }
        struct pollfd poller = {.fd = fd, .events = POLLIN};
        int wait_ms = kill_at == UINT64_MAX ? 30000 : (int)(kill_at - now);
        int ready = poll(&poller, 1, wait_ms);
        CHECK(ready >= 0 || errno == EINTR);
        if (ready <= 0) {
            CHECK(kill_at != UINT64_MAX); /* Nothing was acknowledged for half a minute. */
            continue;
        }
        char data[4096];
        ssize_t count = read(fd, data, sizeof data);
        CHECK(count >= 0);
        if (count == 0) {
            return copied;
        }
        CHECK_INT(write(acks, data, (size_t)count), count);
        if (copied == 0) {
            kill_at = now_ms() + kill_ms;
        }
        copied += (size_t)count;
    }
}

/* Workloads that the rounds choose from. */
static const char *const workloads[][4] = {
    {"--threads=8", "--sync=always", "--size=100B", "--batch=1"},
    {"--threads=2", "--sync=always", "--size=900B", "--async=64"},
    {"--threads=3", "--sync=os-now", "--size=300B", "--batch=7"},
    {"--threads=4", "--sync=always", "--size=4KiB", "--batch=5"},
};

/* Remove an incomplete last line, so that the next round starts on a new line. */
static void acks_trim(int acks)
{
    off_t end = lseek(acks, 0, SEEK_END);
    char sign = '\0';
    while (end > 0) {
        CHECK_INT(pread(acks, &sign, 1, end - 1), 1);
        if (sign == '\n') {
            break;
        }
        end--;
    }
    CHECK_INT(ftruncate(acks, end), 0);
}

static void kill_rounds(const char *backend, uint64_t rounds, uint64_t seed)
{
    const char *store = "--embedded=store";
    const char *path = "acks";
    CHECK_INT(chdir(case_dir()), 0);
    int acks = open(path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    CHECK(acks >= 0);
    struct prng prng = prng_of(seed, 0);
    for (uint64_t round = 0; round < rounds; round++) {
        const char *const *workload =
            workloads[prng_below(&prng, sizeof workloads / sizeof *workloads)];
        const char *const words[] = {"pyralog-load",
                                     store,
                                     backend,
                                     "--duration=1h",
                                     "--partitions=2",
                                     "--segment-bytes=256KiB",
                                     "--wal-file-bytes=256KiB",
                                     "--wal-files=4",
                                     "--ack-file",
                                     "/dev/stdout",
                                     workload[0],
                                     workload[1],
                                     workload[2],
                                     workload[3],
                                     nullptr};
        int fd = -1;
        pid_t child = program_start(words, &fd);
        size_t copied = acks_copy(fd, acks, child, prng_below(&prng, KILL_MS_MAX));
        int status = program_wait(child);
        (void)close(fd);
        CHECK_INT(status, 128 + SIGKILL);
        CHECK(copied > 0);
        acks_trim(acks);

        struct program *verifier =
            PROGRAM("pyralog-load", store, backend, "--partitions=2", "--verify-against", path);
        if (verifier->status != 0) {
            print_message("# seed %" PRIu64 ", round %" PRIu64 "\n# %s%s", seed, round,
                          verifier->out, verifier->err);
        }
        CHECK_INT(verifier->status, 0);
        free(verifier);
    }
    (void)close(acks);
}

/* Start resharding to @shards and kill the process after @kill_ms, then verify the data with
 * another process. */
static void kill_during_reshard(const char *acks, const char *shards, uint64_t kill_ms)
{
    const char *const words[] = {"pyralog-load",
                                 "--embedded=store",
                                 "--partitions=5",
                                 shards,
                                 "--wal-files=4",
                                 "--verify-against",
                                 acks,
                                 nullptr};
    int fd = -1;
    pid_t child = program_start(words, &fd);
    const struct timespec nap = {.tv_nsec = (long)kill_ms * 1000000};
    (void)nanosleep(&nap, nullptr);
    CHECK_INT(kill(child, SIGKILL), 0);
    int status = program_wait(child);
    (void)close(fd);
    CHECK(status == 0 || status == 128 + SIGKILL);
    struct program *verifier =
        PROGRAM("pyralog-load", "--embedded=store", "--partitions=5", "--verify-against", acks);
    if (verifier->status != 0) {
        print_message("# %s, killed after %" PRIu64 " ms\n# %s%s", shards, kill_ms, verifier->out,
                      verifier->err);
    }
    CHECK_INT(verifier->status, 0);
    free(verifier);
}

/* On this host's default I/O backend. */
TEST(kill, loses_nothing_that_was_acknowledged)
{
    kill_rounds("--backend=auto", case_scale(ROUNDS), case_seed(1));
}

TEST(kill, loses_nothing_with_posix)
{
    kill_rounds("--backend=posix", case_scale(ROUNDS / 2), case_seed(1));
}

TEST(kill, during_reshard_loses_nothing)
{
    static const char *const numbers[] = {"--shards=3", "--shards=2", "--shards=1"};
    struct prng prng = prng_of(case_seed(1), 0);
    CHECK_INT(chdir(case_dir()), 0);
    int acks = open("acks", O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    CHECK(acks >= 0);
    const char *const words[] = {"pyralog-load",
                                 "--embedded=store",
                                 "--duration=1h",
                                 "--partitions=5",
                                 "--segment-bytes=256KiB",
                                 "--threads=4",
                                 "--ack-file",
                                 "/dev/stdout",
                                 "--size=900B",
                                 "--wal-files=4",
                                 "--wal-file-bytes=256KiB",
                                 nullptr};
    int fd = -1;
    pid_t child = program_start(words, &fd);
    CHECK(acks_copy(fd, acks, child, KILL_MS_MAX) > 0);
    CHECK_INT(program_wait(child), 128 + SIGKILL);
    (void)close(fd);
    acks_trim(acks);

    uint64_t rounds = case_scale(CHANGES);
    for (uint64_t round = 0; round < rounds; round++) {
        kill_during_reshard("acks", numbers[round % 3], prng_below(&prng, CHANGE_KILL_MS_MAX));
    }

    (void)close(acks);
}
