# SPDX-License-Identifier: Apache-2.0
"""Draw all published results as one SVG chart: a line for each row, and a mark for each case on a logarithmic scale."""

import math

WIDTH, LEFT, RIGHT, TOP, STEP = 760, 250, 730, 76, 17
LIMIT = 30  # A result that is further from its reference is drawn at the edge.
TICKS = {1 / LIMIT: f"≥{LIMIT}×", 1 / 10: "10×", 1 / 3: "3×", 1: "equal", 3: "3×", 10: "10×", LIMIT: f"≥{LIMIT}×"}
LEGEND = {True: "Target met", False: "Target missed", None: "No target"}
HEAD = """<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" role="img" aria-labelledby="title">
<!-- SPDX-License-Identifier: Apache-2.0 -->
<title id="title">How many times better or worse Pyralog is than the reference, in each case of each benchmark</title>
<style>
svg {{ --back: #fff; --card: #f0f2f5; --ink: #1b1f27; --soft: #667085; --line: #d0d5dd; --bad: #c2410c; --good: #15803d; }}
@media (prefers-color-scheme: dark) {{
  svg {{ --back: #0f1218; --card: #1c212c; --ink: #e6e9ef; --soft: #8b94a7; --line: #363e4f; --bad: #fb923c; --good: #4ade80; }} }}
text {{ font: 13px system-ui, sans-serif; fill: var(--ink); }}
.head {{ font-weight: 600; }} .soft {{ fill: var(--soft); }} .middle {{ text-anchor: middle; }}
.back {{ fill: var(--back); }} .worse {{ fill: var(--card); }} .grid {{ stroke: var(--line); }} .equal {{ stroke: var(--ink); }}
.met {{ fill: var(--good); opacity: 0.8; }} .missed {{ stroke: var(--bad); stroke-width: 2.2; }} .other {{ fill: none; stroke: var(--soft); }}
</style>
<rect class="back" width="{width}" height="{height}" rx="8"/>"""


def text(x, y, words, style=""):
    return f'<text x="{x}" y="{y}" class="{style}">{words}</text>'


def position(times):
    share = math.log(min(max(times, 1 / LIMIT), LIMIT), LIMIT)
    return round((LEFT + RIGHT) / 2 + share * (RIGHT - LEFT) / 2)


def mark(x, y, is_met):
    if is_met is False:
        return f'<path class="missed" d="M{x - 4} {y - 4}l8 8m0 -8l-8 8"/>'
    return f'<circle class="{"met" if is_met else "other"}" cx="{x}" cy="{y}" r="{4.5 if is_met else 3.5}"/>'


def draw(areas, points):
    """Return the chart. @areas is {area: {row: title}}, and @points is {row: [(times better, whether the target is met)]}."""
    parts, y = [], TOP
    for area, titles in areas.items():
        y += STEP + 4
        parts.append(text(14, y, area, "head"))
        for row, title in titles.items():
            y += STEP
            parts += [text(14, y, row, "soft"), text(50, y, title), f'<path class="grid" d="M{LEFT} {y - 4}H{RIGHT}"/>']
            parts += [mark(position(times), y - 4, is_met) for times, is_met in points[row]]
            if not points[row]:
                parts.append(text(position(1) + 8, y - 6, "not measured", "soft"))
    bottom = y + 8
    frame = [
        HEAD.format(width=WIDTH, height=bottom + 28),
        f'<rect class="worse" x="{LEFT}" y="{TOP}" width="{position(1) - LEFT}" height="{bottom - TOP}"/>',
        text((LEFT + position(1)) // 2, TOP - 26, "← Worse than the reference", "head middle"),
        text((RIGHT + position(1)) // 2, TOP - 26, "Better than the reference →", "head middle"),
    ]
    for times, label in TICKS.items():
        frame.append(f'<path class="{"equal" if times == 1 else "grid"}" d="M{position(times)} {TOP}V{bottom}"/>')
        frame += [text(position(times), level, label, "soft middle") for level in (TOP - 6, bottom + 17)]
    for index, (is_met, label) in enumerate(LEGEND.items()):
        frame += [mark(20, 20 + index * STEP, is_met), text(32, 24 + index * STEP, label)]
    return "\n".join([*frame, *parts, "</svg>\n"])
