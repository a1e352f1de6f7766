/* SPDX-License-Identifier: Apache-2.0 */
#include "server/process/sandbox.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/audit.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/limits.h"

/* The lowest priority, 19, would starve a worker on a busy node. */
enum { NICE_INCREMENT = 10 };

/* -- Landlock. The headers of many distributions lack its newer fields. -- */

enum { CALL_LANDLOCK_CREATE = 444, CALL_LANDLOCK_RESTRICT = 446, LANDLOCK_ASKS_VERSION = 1 };

/* Each bit denies one kind of access, because the ruleset gets no rules that allow any. */
struct landlock_denials {
    uint64_t files;
    uint64_t network;
    uint64_t scopes;
};

/* Return the version of the kernel's Landlock, or a negative number. */
static long landlock_version(void)
{
    return syscall(CALL_LANDLOCK_CREATE, nullptr, 0, LANDLOCK_ASKS_VERSION);
}

/* Any Landlock domain also denies ptrace, and the private files in /proc of other processes. */
static enum pyr_err restrict_files(struct pyr_error *reterr)
{
    static const struct landlock_denials by_version[] = {
        [1] = {0x1fff, 0, 0},     /* Execute, read, write, create and remove. */
        [2] = {0x3fff, 0, 0},     /* Also move. */
        [3] = {0x7fff, 0, 0},     /* Also truncate. */
        [4] = {0x7fff, 0x3, 0},   /* Also bind and connect with TCP. */
        [5] = {0xffff, 0x3, 0},   /* Also control devices. */
        [6] = {0xffff, 0x3, 0x3}, /* Also abstract sockets and signals. */
    };
    long version = landlock_version();
    if (version < 1) {
        return PYR_OK;
    }
    const struct landlock_denials *denials =
        &by_version[MIN((size_t)version, COUNT_OF(by_version) - 1)];
    int ruleset = (int)syscall(CALL_LANDLOCK_CREATE, denials, sizeof *denials, 0);
    if (ruleset < 0) {
        return err_set_errno(reterr, errno, "cannot create a Landlock ruleset");
    }
    int error = syscall(CALL_LANDLOCK_RESTRICT, ruleset, 0) == 0 ? 0 : errno;
    (void)close(ruleset);
    return err_check_errno(reterr, error, "cannot enforce a Landlock ruleset");
}

/* -- seccomp -- */

#if defined(__x86_64__)
#define FILTER_ARCH AUDIT_ARCH_X86_64
#elif defined(__aarch64__) && defined(__AARCH64EL__)
#define FILTER_ARCH AUDIT_ARCH_AARCH64
#endif

#ifdef FILTER_ARCH

/* A filter loads a field of the call, and compares it. Only an argument's low half is loaded. */
#define FILTER_LOAD(field) BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, field))

#define FILTER_SKIP_IF(test, value, count)     BPF_JUMP(BPF_JMP | (test) | BPF_K, value, count, 0)
#define FILTER_SKIP_UNLESS(test, value, count) BPF_JUMP(BPF_JMP | (test) | BPF_K, value, 0, count)
#define FILTER_ALLOW                           BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW)
/* Libraries try optional calls, so a denied call fails instead of killing the process. */
#define FILTER_DENY BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EPERM)

#define ALLOW_CALL(name) FILTER_SKIP_UNLESS(BPF_JEQ, SYS_##name, 1), FILTER_ALLOW

#ifdef SYS_poll
#define ALLOW_WAITS \
    ALLOW_CALL(ppoll), ALLOW_CALL(epoll_pwait), ALLOW_CALL(poll), ALLOW_CALL(epoll_wait)
#else
#define ALLOW_WAITS ALLOW_CALL(ppoll), ALLOW_CALL(epoll_pwait)
#endif

static bool has_seccomp(void)
{
    uint32_t action = SECCOMP_RET_ERRNO;

    return syscall(SYS_seccomp, SECCOMP_GET_ACTION_AVAIL, 0, &action) == 0;
}

static enum pyr_err restrict_calls(struct pyr_error *reterr)
{
    /* clang-format off */
    struct sock_filter filter[] = {
        /* Another architecture has other numbers for its calls. */
        FILTER_LOAD(arch), FILTER_SKIP_IF(BPF_JEQ, FILTER_ARCH, 1), FILTER_DENY,
        FILTER_LOAD(nr),

        /* The descriptors that the process has. */
        ALLOW_CALL(read), ALLOW_CALL(readv), ALLOW_CALL(recvfrom), ALLOW_CALL(recvmsg),
        ALLOW_CALL(write), ALLOW_CALL(writev), ALLOW_CALL(sendto), ALLOW_CALL(sendmsg),
        ALLOW_CALL(getpeername), ALLOW_CALL(shutdown), ALLOW_CALL(close),
        ALLOW_CALL(epoll_ctl), ALLOW_WAITS,

        /* Time, and the threads that are running or starting. */
        ALLOW_CALL(clock_gettime), ALLOW_CALL(gettimeofday), ALLOW_CALL(clock_nanosleep),
        ALLOW_CALL(nanosleep), ALLOW_CALL(futex), ALLOW_CALL(sched_yield), ALLOW_CALL(getcpu),
        ALLOW_CALL(set_robust_list), ALLOW_CALL(rseq), ALLOW_CALL(restart_syscall),
        ALLOW_CALL(rt_sigaction), ALLOW_CALL(rt_sigprocmask), ALLOW_CALL(rt_sigreturn),
        ALLOW_CALL(sigaltstack), ALLOW_CALL(getpid), ALLOW_CALL(gettid), ALLOW_CALL(getrandom),
        ALLOW_CALL(exit), ALLOW_CALL(exit_group),

        /* Signals to the process itself, for abort(). */
        FILTER_SKIP_UNLESS(BPF_JEQ, SYS_tgkill, 4),
        FILTER_LOAD(args[0]), FILTER_SKIP_IF(BPF_JEQ, (uint32_t)getpid(), 1), FILTER_DENY,
        FILTER_ALLOW,

        /* Memory, unless it is executable, or shared and therefore exempt from RLIMIT_DATA. */
        ALLOW_CALL(brk), ALLOW_CALL(munmap), ALLOW_CALL(mremap), ALLOW_CALL(madvise),
        FILTER_SKIP_IF(BPF_JEQ, SYS_mprotect, 3),
        FILTER_SKIP_UNLESS(BPF_JEQ, SYS_mmap, 5),
        FILTER_LOAD(args[3]), FILTER_SKIP_IF(BPF_JSET, MAP_SHARED, 3),
        FILTER_LOAD(args[2]), FILTER_SKIP_IF(BPF_JSET, PROT_EXEC, 1),
        FILTER_ALLOW,

        FILTER_DENY,
    };
    /* clang-format on */
    const struct sock_fprog program = {.len = COUNT_OF(filter), .filter = filter};

    if (has_seccomp() &&
        syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_TSYNC, &program) != 0) {
        return err_set_errno(reterr, errno, "cannot install a seccomp filter");
    }
    return PYR_OK;
}

#else

static bool has_seccomp(void)
{
    return false;
}

static enum pyr_err restrict_calls(struct pyr_error *)
{
    return PYR_OK;
}

#endif

/* -- The process -- */

struct sandbox_support sandbox_probe(void)
{
    return (struct sandbox_support){.has_landlock = landlock_version() >= 1,
                                    .has_seccomp = has_seccomp()};
}

static void close_from(int first)
{
    enum { CALL_CLOSE_RANGE = 436 };

    if (syscall(CALL_CLOSE_RANGE, first, ~0U, 0) != 0) { /* Linux 5.9 has added it. */
        for (long fd = MIN(sysconf(_SC_OPEN_MAX), (long)MIB); fd-- > first;) {
            (void)close((int)fd);
        }
    }
}

static void lower_priority(void)
{
    int score = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);

    if (score >= 0) {
        IGNORE_ERROR(write(score, "1000", strlen("1000")),
                     "priority is no part of the confinement");
        (void)close(score);
    }
    IGNORE_ERROR(nice(NICE_INCREMENT), "priority is no part of the confinement");
    (void)setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    (void)prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0); /* Each stack could take a huge page. */
}

enum pyr_err sandbox_enter(int fd_count, struct sandbox *ret_sandbox, struct pyr_error *reterr)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    const struct __user_cap_data_struct no_capabilities[_LINUX_CAPABILITY_U32S_3] = {{0}};

    close_from(fd_count);
    lower_priority();
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0 ||
        syscall(SYS_capset, &header, no_capabilities) != 0) {
        return err_set_errno(reterr, errno, "cannot give up the privileges of a worker");
    }
    ret_sandbox->statm = open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
    return restrict_files(reterr);
}

/* Return the size of the private, writable mappings of this process, or 0 if it is unknown. */
static uint64_t read_data_bytes(int statm)
{
    enum { DATA_FIELD = 5 };

    char text[256] = "";
    char *at = text;
    uint64_t pages = 0;

    IGNORE_ERROR(read(statm, text, sizeof text - 1), "an empty text gives 0");
    for (int field = 0; field <= DATA_FIELD; field++) {
        pages = strtoull(at, &at, 10);
    }
    return pages * (uint64_t)sysconf(_SC_PAGESIZE);
}

enum pyr_err sandbox_seal(const struct sandbox *sandbox,
                          uint64_t memory_bytes,
                          struct pyr_error *reterr)
{
    uint64_t bytes = read_data_bytes(sandbox->statm);

    (void)close(sandbox->statm);
    if (bytes > 0 && bytes < 64 * GIB) { /* A sanitizer maps terabytes, and needs more. */
        /* This fails only if the limit is lower already. */
        (void)setrlimit(RLIMIT_DATA, &(struct rlimit){bytes + memory_bytes, bytes + memory_bytes});
    }
    return restrict_calls(reterr);
}
