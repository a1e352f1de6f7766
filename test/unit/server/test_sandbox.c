/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Tests that a confined process cannot do what it could before, with each mechanism on its own.
 *
 * Covers server/process/sandbox.c.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/limits.h"
#include "lib/case.h"
#include "server/process/sandbox.h"

enum confinement { FREE, ENTERED, SEALED };

enum { SUCCEEDED, DENIED, BROKEN, INHERITED_FD = 100 };

static pid_t parent;

/* Return whether @attempt succeeds in a child process with @confinement. */
static bool succeeds(bool (*attempt)(void), enum confinement confinement)
{
    struct sandbox sandbox;
    int status = 0;

    parent = getpid();
    pid_t pid = fork();
    CHECK(pid >= 0);
    if (pid == 0) {
        if (dup2(STDERR_FILENO, INHERITED_FD) < 0 ||
            (confinement >= ENTERED && sandbox_enter(3, &sandbox, nullptr) != PYR_OK) ||
            (confinement >= SEALED && sandbox_seal(&sandbox, 8 * MIB, nullptr) != PYR_OK)) {
            _exit(BROKEN);
        }
        /* A sanitizer intercepts _exit. */
        (void)syscall(SYS_exit_group, attempt() ? SUCCEEDED : DENIED);
    }
    CHECK_INT(waitpid(pid, &status, 0), pid);
    CHECK(WIFEXITED(status) && WEXITSTATUS(status) < BROKEN);
    return WEXITSTATUS(status) == SUCCEEDED;
}

static bool read_file(void)
{
    return open("/proc/self/exe", O_RDONLY | O_CLOEXEC) >= 0;
}

static bool write_file(void)
{
    return open("/dev/null", O_WRONLY | O_CLOEXEC) >= 0;
}

static bool read_parent_environment(void)
{
    char path[64];

    (void)snprintf(path, sizeof path, "/proc/%d/environ", (int)parent);
    return open(path, O_RDONLY | O_CLOEXEC) >= 0;
}

static bool execute(void)
{
    char *const words[] = {(char[]){"true"}, nullptr};

    return execve("/bin/true", words, &words[1]) == 0;
}

static bool read_parent_memory(void)
{
    pid_t copy = 0;

    return process_vm_readv(parent, &(struct iovec){&copy, sizeof copy}, 1,
                            &(struct iovec){&parent, sizeof parent}, 1, 0) > 0;
}

static bool create_socket(void)
{
    return socket(AF_INET, SOCK_DGRAM, 0) >= 0 || socket(AF_UNIX, SOCK_STREAM, 0) >= 0;
}

static bool signal_parent(void)
{
    return kill(parent, 0) == 0 || syscall(SYS_tgkill, parent, parent, 0) == 0;
}

static bool start_process(void)
{
    return syscall(SYS_clone, SIGCHLD, 0, 0, 0, 0) >= 0;
}

static bool map(size_t bytes, int protection, int flags)
{
    return mmap(nullptr, bytes, protection, flags | MAP_ANONYMOUS, -1, 0) != MAP_FAILED;
}

static bool map_code_or_shared_memory(void)
{
    void *page = mmap(nullptr, KIB, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    return map(KIB, PROT_EXEC, MAP_PRIVATE) || map(KIB, PROT_WRITE, MAP_SHARED) ||
           mprotect(page, KIB, PROT_EXEC) == 0;
}

static bool map_a_little(void)
{
    return map(MIB, PROT_READ | PROT_WRITE, MAP_PRIVATE);
}

static bool use_inherited_descriptor(void)
{
    return close(INHERITED_FD) == 0;
}

TEST(sandbox, landlock_alone_denies_files_and_other_processes)
{
    bool (*const attempts[])(void) = {read_file, write_file, read_parent_environment, execute};

    for (size_t index = 0; sandbox_probe().has_landlock && index < COUNT_OF(attempts); index++) {
        CHECK(succeeds(attempts[index], FREE));
        CHECK(!succeeds(attempts[index], ENTERED));
    }
    CHECK(!sandbox_probe().has_landlock || !succeeds(read_parent_memory, ENTERED));
    CHECK(succeeds(use_inherited_descriptor, FREE) && !succeeds(use_inherited_descriptor, ENTERED));
}

/* Landlock reports EACCES. */
static bool get_past_seccomp(void)
{
    return read_file() || errno != EPERM || execute() || errno != EPERM;
}

TEST(sandbox, seccomp_denies_all_but_computing)
{
    bool (*const attempts[])(void) = {get_past_seccomp, create_socket, signal_parent, start_process,
                                      map_code_or_shared_memory};

    for (size_t index = 0; sandbox_probe().has_seccomp && index < COUNT_OF(attempts); index++) {
        CHECK(succeeds(attempts[index], FREE));
        CHECK(!succeeds(attempts[index], SEALED));
    }
    CHECK(succeeds(map_a_little, SEALED));
}
