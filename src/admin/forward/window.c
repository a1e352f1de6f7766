/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/forward/window.h"

#include "base/assert.h"
#include "base/time_units.h"

/* How long unused bandwidth stays available, so that a thread that wakes up late does not lower the
 * average rate. */
#define SAVED_NS (NS_PER_S / 2)

void window_reset(struct window *window)
{
    window->bytes = WINDOW_BYTES_MIN;
    window->used_bytes = 0;
    window->is_in_use = false;
}

bool window_is_open(const struct window *window, uint64_t now_ns)
{
    return window->used_bytes < window->bytes && now_ns >= window->reopen_ns;
}

bool window_has_space(const struct window *window, uint64_t now_ns)
{
    return window_is_open(window, now_ns) && window->used_bytes <= window->bytes * 3 / 4;
}

void window_add(struct window *window, uint64_t bytes)
{
    ASSERT(bytes >= WINDOW_RECORD_BYTES);

    if (window->used_bytes == 0) {
        window->is_in_use = false;
    }
    window->used_bytes += bytes;
    if (window->used_bytes >= window->bytes / 2) {
        window->is_in_use = true;
    }
}

/* Return the largest flow control window that the bandwidth limit allows. That is the uncompressed
 * size of the records that can be sent in one second. */
static uint64_t window_bytes_max(const struct window *window)
{
    if (window->bytes_per_second == 0 || window->sent_bytes == 0) {
        return WINDOW_BYTES_MAX;
    }
    double compression = (double)window->acked_bytes / (double)window->sent_bytes;
    double bytes = compression * (double)window->bytes_per_second;
    return (uint64_t)MIN(bytes, (double)WINDOW_BYTES_MAX);
}

void window_acknowledge(struct window *window, uint64_t bytes, uint64_t latency_ns)
{
    ASSERT(bytes <= window->used_bytes);

    /* Raise the limit on unacknowledged bytes only if it is being used. A low rate of records says
     * nothing about the link's capacity, and must not allow a large burst later. */
    uint64_t wanted_bytes = window->bytes;
    if (latency_ns > window->target_ns) {
        wanted_bytes -= MIN(bytes / 2, wanted_bytes);
    } else if (window->is_in_use) {
        wanted_bytes += bytes;
    }
    window->used_bytes -= bytes;
    window->acked_bytes += bytes;
    wanted_bytes = MIN(wanted_bytes, window_bytes_max(window));
    window->bytes = MAX(wanted_bytes, WINDOW_BYTES_MIN);
}

void window_count_requests(struct window *window, uint64_t sent_bytes, uint64_t now_ns)
{
    ASSERT(sent_bytes >= window->sent_bytes);

    if (window->bytes_per_second > 0) {
        uint64_t saved_from_ns = now_ns - MIN(now_ns, SAVED_NS);
        uint64_t cost_ns = (sent_bytes - window->sent_bytes) * NS_PER_S / window->bytes_per_second;
        window->reopen_ns = MAX(window->reopen_ns, saved_from_ns) + cost_ns;
    }
    window->sent_bytes = sent_bytes;
}
