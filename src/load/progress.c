/* SPDX-License-Identifier: Apache-2.0 */
#include "load/progress.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "admin/format.h"
#include "base/time_units.h"

/* The refresh interval of the progress line. */
enum { TICK_MS = 200 };

int watch_signals_block(void)
{
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGINT);
    (void)sigaddset(&set, SIGTERM);
    (void)sigaddset(&set, SIGHUP);
    int fd = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC);
    /* Block SIGPIPE too: dying of it would leave the temporary directory behind. */
    (void)sigaddset(&set, SIGPIPE);
    (void)pthread_sigmask(SIG_BLOCK, &set, nullptr);
    return fd;
}

int watch_signal_read(int signal_fd)
{
    struct signalfd_siginfo info;
    if (signal_fd < 0 || read(signal_fd, &info, sizeof info) != (ssize_t)sizeof info) {
        return 0;
    }
    return (int)info.ssi_signo;
}

void watch_signal_die(int number)
{
    sigset_t set;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, number);
    (void)fflush(stdout);
    (void)raise(number);
    (void)pthread_sigmask(SIG_UNBLOCK, &set, nullptr);
    exit(1); /* Reached only if the signal is ignored. */
}

static void draw_progress(const struct load_watch *watch, uint64_t now_ns)
{
    bool is_reading = load_writer_count(watch->options) == 0;
    const struct load_totals *tally =
        &watch->result->tallies[is_reading ? LANE_ROLE_READER : LANE_ROLE_WRITER];
    double seconds = (double)(now_ns - watch->stats->start_ns) / (double)NS_PER_S;

    if (!watch->result->is_warm) {
        (void)fprintf(stderr, "\r\033[K  %4u s  warming up", (unsigned)seconds);
        return;
    }
    /* During the first second, show the partial sample. */
    const struct load_sample partial = tally_current_second(tally, now_ns);
    const struct load_sample *last = tally->latest.duration_ns > 0 ? &tally->latest : &partial;
    if (last->duration_ns == 0) {
        return;
    }
    double second = (double)last->duration_ns / (double)NS_PER_S;
    (void)fprintf(stderr, "\r\033[K  %4u s  %12s ", (unsigned)seconds,
                  format_rate((double)last->records / second).text);
    if (watch->options->table > 0) {
        (void)fputs("operations/s", stderr);
    } else {
        (void)fprintf(stderr, "records/s  %10s/s",
                      format_bytes((uint64_t)((double)last->bytes / second)).text);
    }
    (void)fprintf(stderr, "  p50 %s  p99 %s  max %s", format_duration(last->p50_ns).text,
                  format_duration(last->p99_ns).text, format_duration(last->max_ns).text);
}

/* Read from the pipe. Return false at end of file or on an invalid line. */
static bool pipe_read(const struct load_watch *watch, struct pyr_error *reterr)
{
    uint8_t data[4096];
    ssize_t count = read(watch->fd, data, sizeof data);
    if (count < 0 && (errno == EINTR || errno == EAGAIN)) {
        return true;
    }
    if (count > 0 && watch->acks) {
        struct bytes lines = {data, (size_t)count};
        return acks_parse(watch->acks, lines, reterr) == PYR_OK;
    }
    return count > 0;
}

static void watch_collect(const struct load_watch *watch)
{
    if (!atomic_load(&watch->stats->has_started)) {
        return;
    }
    uint64_t now_ns = load_now_ns();
    load_stats_collect(watch->stats, watch->result, now_ns,
                       watch->stats->start_ns + (uint64_t)watch->options->warmup_ns);
    if (watch->shows_progress) {
        draw_progress(watch, now_ns);
    }
}

static bool watch_is_late(const struct load_watch *watch)
{
    if (watch->deadline_ns == UINT64_MAX || !atomic_load(&watch->stats->has_started)) {
        return false;
    }
    return load_now_ns() >= watch->stats->start_ns + watch->deadline_ns;
}

enum watch_end watch_run(const struct load_watch *watch, int *ret_signal, struct pyr_error *reterr)
{
    struct pollfd fds[2] = {{.fd = watch->fd, .events = POLLIN},
                            {.fd = watch->signal_fd, .events = POLLIN}};
    reterr->code = PYR_OK;
    uint64_t collected_ns = 0;
    enum watch_end end = WATCH_END_DONE;
    for (;;) {
        int ready = poll(fds, 2, TICK_MS);
        int number = ready > 0 ? watch_signal_read(watch->signal_fd) : 0;
        if (number) {
            *ret_signal = number;
            end = WATCH_END_SIGNAL;
            break;
        }
        if (ready > 0 && fds[0].revents && !pipe_read(watch, reterr)) {
            end = reterr->code == PYR_OK ? WATCH_END_DONE : WATCH_END_ERROR;
            break;
        }
        if (watch_is_late(watch)) {
            end = WATCH_END_DEADLINE;
            break;
        }
        if (load_now_ns() >= collected_ns + TICK_MS * UINT64_C(1000000)) {
            collected_ns = load_now_ns();
            watch_collect(watch);
        }
    }
    if (watch->shows_progress) {
        (void)fprintf(stderr, "\r\033[K");
    }
    return end;
}

enum pyr_err watch_drain(const struct load_watch *watch, struct pyr_error *reterr)
{
    reterr->code = PYR_OK;
    while (pipe_read(watch, reterr)) {
    }
    return reterr->code;
}
