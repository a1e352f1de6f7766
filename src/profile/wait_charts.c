/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Draws the waits for locks and in queues: a heat map of their durations, and a wait graph.
 */
#include <inttypes.h>

#include "io/usage.h"
#include "profile/resources.h"

enum { LEFT = 110, CHART_TOP = 60, CELL_WIDTH = 40, CELL_HEIGHT = 28 };

static void put_cell(FILE *out, int x, int y, uint64_t count)
{
    /* One shade for each power of ten. */
    static const char *const colors[] = {"#f4f4f4", "#ffeda0", "#fed976", "#feb24c",
                                         "#fd8d3c", "#e31a1c", "#800026"};
    size_t shade = 0;
    for (uint64_t rest = count; rest > 0 && shade < 6; rest /= 10) {
        shade++;
    }
    size_t thousands = 0;
    for (; count >= 1000 && thousands < 4; thousands++) {
        count /= 1000;
    }
    (void)fprintf(out, "<rect x='%d' y='%d' width='%d' height='%d' fill='%s' stroke='white'/>\n", x,
                  y, CELL_WIDTH, CELL_HEIGHT, colors[shade]);
    if (count > 0) {
        (void)fprintf(out, "<text x='%d' y='%d' fill='%s'>%" PRIu64 "%s</text>\n",
                      x + CELL_WIDTH / 2, y + 18, shade > 4 ? "white" : "black", count,
                      (const char *[]){"", "k", "M", "G", "T"}[thousands]);
    }
}

void profile_write_heat_map(const struct usage *before, const struct usage *after, FILE *out)
{
    const int width = LEFT + USAGE_BUCKETS * CELL_WIDTH + 20;
    (void)fprintf(out,
                  "<svg xmlns='http://www.w3.org/2000/svg' width='%d' height='%d' "
                  "font-family='sans-serif' font-size='12' text-anchor='middle'>\n"
                  "<rect width='100%%' height='100%%' fill='white'/>\n"
                  "<text x='%d' y='24' font-size='16'>Number of waits for locks and in queues, by "
                  "duration</text>\n",
                  width, CHART_TOP + USAGE_SITE_COUNT * CELL_HEIGHT + 20, width / 2);
    for (int bucket = 0; bucket < USAGE_BUCKETS - 1; bucket += 2) {
        const double units[] = {1, 1e3, 1e6};
        (void)fprintf(out, "<text x='%d' y='%d'>%.0f %s</text>\n", LEFT + (bucket + 1) * CELL_WIDTH,
                      CHART_TOP - 8, (1 << bucket) / units[bucket / 10],
                      (const char *[]){"&#181;s", "ms", "s"}[bucket / 10]);
    }
    for (int site = 0; site < USAGE_SITE_COUNT; site++) {
        int y = CHART_TOP + site * CELL_HEIGHT;
        (void)fprintf(out, "<text x='%d' y='%d' text-anchor='end'>%s%s</text>\n", LEFT - 8, y + 18,
                      usage_site_name((size_t)site), site < USAGE_SITE_JOB_QUEUE ? " lock" : "");
        for (int bucket = 0; bucket < USAGE_BUCKETS; bucket++) {
            put_cell(out, LEFT + bucket * CELL_WIDTH, y,
                     after->sites[site].wait.buckets[bucket] -
                         before->sites[site].wait.buckets[bucket]);
        }
    }
    (void)fputs("</svg>\n", out);
}

void profile_write_wait_graph(struct io *io, FILE *out)
{
    const struct usage_edge *edges = usage_of(io)->edges;
    (void)fputs(
        "digraph waits {\n    rankdir=LR;\n    node [shape=box];\n"
        "    label=\"An arrow leads from a function that waited to the holder of the lock.\";\n",
        out);
    for (const struct usage_edge *edge = edges; edge < edges + USAGE_EDGES_MAX; edge++) {
        if (edge->is_ready) {
            (void)fprintf(out, "    \"%s\" -> \"%s\" [label=\"%s lock\\n%s, %.3f ms\"];\n",
                          edge->waiter, edge->holder, usage_site_name(edge->site),
                          plural(edge->waits, "wait").text, (double)edge->total_ns / 1e6);
        }
    }
    (void)fputs("}\n", out);
}
