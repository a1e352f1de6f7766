/* SPDX-License-Identifier: Apache-2.0 */
#include "server/turn_monitor.h"

#include "base/time_units.h"
#include "io/process.h"

#define SLOW_TURN_NS     (250 * NS_PER_MS)
#define LINE_INTERVAL_NS (10 * NS_PER_S)
#define WINDOW_NS        (60 * NS_PER_S)  /* The metric covers this window and the previous one. */
#define CPU_INTERVAL_NS  (10 * NS_PER_MS) /* Reading the CPU time takes a system call. */

void turn_monitor_begin(struct turn_monitor *monitor, const struct io_turn *turn)
{
    if (turn->start_ns - monitor->cpu_read_ns >= CPU_INTERVAL_NS) {
        monitor->cpu_read_ns = turn->start_ns;
        monitor->cpu_ns = process_thread_cpu_ns();
    }
}

static void log_stall(const struct turn_monitor *monitor, const struct io_turn *turn)
{
    uint64_t duration_ns = turn->end_ns - turn->start_ns;
    uint64_t cpu_ns = process_thread_cpu_ns() - monitor->cpu_ns;
    const char *cause = "too much work at once";
    if (turn->blocking_count > 0) {
        cause = turn->blocking_call;
    } else if (cpu_ns < duration_ns / 2) {
        cause = "the thread was not running; check for CPU contention, CPU limits and swapping";
    }
    LOG(monitor->logger, LOGGER_WARNING, "shard_stalled", LOGGER_NUMBER("shard", monitor->shard),
        LOGGER_NUMBER("duration_ms", duration_ns / NS_PER_MS),
        LOGGER_NUMBER("cpu_ms", cpu_ns / NS_PER_MS), LOGGER_STRING("while", turn->longest_phase),
        LOGGER_STRING("cause", cause));
}

void turn_monitor_end(struct turn_monitor *monitor, const struct io_turn *turn)
{
    struct stats_counters *counters = monitor->counters;
    uint64_t duration_ns = turn->end_ns - turn->start_ns;
    if (turn->end_ns >= monitor->window_end_ns) {
        counters->turn_max_ns = monitor->window_max_ns;
        monitor->window_max_ns = 0;
        monitor->window_end_ns = turn->end_ns + WINDOW_NS;
    }
    monitor->window_max_ns = MAX(monitor->window_max_ns, duration_ns);
    counters->turn_max_ns = MAX(counters->turn_max_ns, duration_ns);
    counters->blocking_calls += turn->blocking_count;
    if (duration_ns >= SLOW_TURN_NS && turn->end_ns >= monitor->next_stall_line_ns) {
        monitor->next_stall_line_ns = turn->end_ns + LINE_INTERVAL_NS;
        log_stall(monitor, turn);
    }
    if (turn->blocking_count > 0 && turn->end_ns >= monitor->next_blocking_line_ns) {
        monitor->next_blocking_line_ns = turn->end_ns + LINE_INTERVAL_NS;
        LOG(monitor->logger, LOGGER_WARNING, "shard_blocked",
            LOGGER_NUMBER("shard", monitor->shard), LOGGER_STRING("call", turn->blocking_call),
            LOGGER_STRING("text",
                          "the shard's thread made a blocking file call; please report this bug"));
    }
}
