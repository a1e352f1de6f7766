/* SPDX-License-Identifier: Apache-2.0 */
#include "admin/rates.h"

uint64_t counter_delta(uint64_t before, uint64_t now)
{
    return now >= before ? now - before : now;
}

uint64_t histogram_delta(const struct histogram *before,
                         const struct histogram *now,
                         double percent,
                         uint64_t *ret_ns)
{
    bool has_restarted = now->count < before->count;
    uint64_t count = counter_delta(before->count, now->count);
    double wanted = (double)count * percent / 100;
    uint64_t seen = 0;
    uint64_t ns = 0;
    size_t cursor = 0;
    struct histogram_bucket bucket;
    while ((double)seen < wanted && histogram_next(now, &cursor, &bucket)) {
        uint64_t earlier = has_restarted ? 0 : before->buckets[cursor - 1];
        seen += bucket.count - earlier;
        ns = bucket.last;
    }
    *ret_ns = ns;
    return count;
}

const struct view_node *view_same_node(const struct view *view, const struct view_node *node)
{
    return view_find_node(view, node->row->node);
}
