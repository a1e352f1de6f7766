/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The SVG flame graph, with callers above their callees. The samples are sorted, so each box stands
 * for a run of samples that have the same frames down to its level.
 */
#include <inttypes.h>
#include <string.h>

#include "base/checksum.h"
#include "profile/report.h"

/* In pixels. */
#define WIDTH           1400
#define MARGIN          12
#define TOP             62
#define ROW_HEIGHT      19
#define CHARACTER_WIDTH 6.7

static const char style[] =
    "svg{background:#fff;font:11px ui-monospace,Menlo,'DejaVu Sans Mono',monospace}"
    "text{fill:#1f2328;pointer-events:none}g:hover rect{stroke:#1f2328}"
    ".title{font:600 17px system-ui,sans-serif}.note{font:12px system-ui,sans-serif;fill:#59636e}"
    "@media(prefers-color-scheme:dark){svg{background:#14171c}"
    ".title,.note{fill:#d1d7e0}g:hover rect{stroke:#fff}}";

static void write_value(const struct profile_info *info, int64_t value, FILE *out)
{
    const char *unit = info->values[info->shown].unit;
    if (strcmp(unit, "nanoseconds") == 0) {
        (void)fprintf(out, "%.3f ms", (double)value / 1e6);
    } else {
        (void)fprintf(out, "%" PRId64 " %s", value,
                      strcmp(unit, "count") == 0 ? info->values[info->shown].name : unit);
    }
}

/* Draw the boxes of one level. */
static void write_level(const struct profile_report *report,
                        uint32_t level,
                        double total,
                        FILE *out)
{
    const struct profile_sample *end = report->samples + report->sample_count;
    double next_x = MARGIN;
    for (const struct profile_sample *next = report->samples; next < end;) {
        const struct profile_sample *first = next;
        int64_t value = 0;
        do {
            value += next++->values[report->info->shown];
        } while (next < end && first->depth > level && next->depth > level &&
                 memcmp(first->frames, next->frames, (level + 1) * sizeof *next->frames) == 0);
        double x = next_x;
        double width = (double)value / total * (WIDTH - 2 * MARGIN);
        next_x += width;
        if (first->depth <= level || width < 0.7) {
            continue;
        }
        /* Functions with the same prefix, usually one module, get the same warm hue. The outermost
         * frames are blue, and code without names is gray. */
        const char *name = report->names[first->frames[level]];
        uint32_t hash =
            checksum_crc32c(0, (struct bytes){(const uint8_t *)name, strcspn(name, "_")});
        uint32_t y = TOP + level * ROW_HEIGHT;
        (void)fprintf(out, "<g><title>%s: ", name);
        write_value(report->info, value, out);
        (void)fprintf(out,
                      ", %.1f%%</title><rect x='%.1f' y='%u' width='%.1f' height='%d' rx='2' "
                      "fill='hsl(%u,%d%%,%u%%)'/>",
                      100 * (double)value / total, x, y, width - 0.5, ROW_HEIGHT - 1,
                      level == 0 ? 210 : 8 + hash % 42, name[0] == '[' ? 6 : 85, 68 + hash % 11);
        int fit = (int)((width - 6) / CHARACTER_WIDTH);
        bool is_cut = (int)strlen(name) > fit;
        if (fit >= 3) {
            (void)fprintf(out, "<text x='%.1f' y='%u'>%.*s%s</text>", x + 3, y + 13, fit - is_cut,
                          name, is_cut ? "&#8230;" : "");
        }
        (void)fputs("</g>\n", out);
    }
}

void profile_write_svg(const struct profile_report *report, FILE *out)
{
    const struct profile_info *info = report->info;
    int64_t total = 0;
    uint32_t depth = 0;
    for (size_t index = 0; index < report->sample_count; index++) {
        total += report->samples[index].values[info->shown];
        depth = MAX(report->samples[index].depth, depth);
    }
    (void)fprintf(out,
                  "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 %d %u' "
                  "preserveAspectRatio='xMidYMin'>\n<style>%s</style>\n"
                  "<text class='title' x='%d' y='28'>%s</text>\n<text class='note' x='%d' y='48'>",
                  WIDTH, TOP + depth * ROW_HEIGHT + MARGIN, style, MARGIN, info->title, MARGIN);
    write_value(info, total, out);
    if (info->duration_ms > 0) {
        (void)fprintf(out, " in %.1f s", (double)info->duration_ms / 1e3);
    }
    (void)fputs(". Callers are above the functions that they call, and width is the share of the "
                "total. Point at a box for details.</text>\n",
                out);
    for (uint32_t level = 0; total > 0 && level < depth; level++) {
        write_level(report, level, (double)total, out);
    }
    (void)fputs("</svg>\n", out);
}
