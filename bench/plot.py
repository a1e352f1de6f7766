#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Draw the saved comparison with Kafka (baseline/kafka.jsonl) as bar charts in docs/kafka-*.svg.

headline.py uses latency_chart().
"""
import json
import math
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
COLORS = {"Pyralog": "#d9480f", "Kafka": "#495057", "synced Kafka": "#adb5bd"}
LEGEND = {"Pyralog": "Pyralog (fsync)", "Kafka": "Kafka (no fsync)", "synced Kafka": "Kafka with flush.messages=1"}
# Each chart has one panel per cluster size for each of its cases: (case, title, divisor of the values).
CHARTS = {
    "throughput": [("1 producer", "1 producer, thousand records/s", 1e3), ("32 producers", "32 producers, thousand records/s", 1e3),
                   ("100 B on one partition", "bulk 100 B, thousand records/s", 1e3),
                   ("1 KB on 16 partitions", "bulk 1 KB, thousand records/s", 1e3)],
    "cost": [("p99 at 20,000 records/s of 1 KB", "p99 latency at 20 MB/s, ms", 1e3),
             ("server CPU, bulk, 1 KB", "CPU per record in bulk, us", 1e3),
             ("resident memory, bulk, 1 KB", "memory under load, MiB", 1), ("resident memory, idle", "memory when idle, MiB", 1)],
}
CAPTIONS = {"throughput": "Longer is better", "cost": "Shorter is better"}
PANEL_WIDTH, PANEL_HEIGHT, BAR_WIDTH_MAX, BAR_HEIGHT, MARGIN, HEADER = 380, 92, 300, 16, 16, 44
PERCENTILES = {"p50": "p50", "p90": "p90", "p99": "p99", "p999": "p99.9", "worst": "max"}
CURVE_PANEL_HEIGHT, CURVE_HEIGHT, CURVE_STEP = 210, 130, 68


def text(x, y, words, attributes=""):
    return f'<text x="{x}" y="{y}" {attributes}>{words}</text>'


def values_of(results, case):
    """Return the median of each system that was measured in @case."""
    values = {}
    for result in results:
        if result["case"].startswith(f"{case}, against"):
            values |= {"Pyralog": result["value"], result["against"]: result["against_value"]}
    return {side: values[side] for side in COLORS if side in values}


def panel(x, y, title, values):
    parts = [text(x, y + 12, title, 'font-weight="bold"')]
    for index, (side, value) in enumerate(values.items()):
        top, width = y + 20 + index * (BAR_HEIGHT + 3), max(1, round(BAR_WIDTH_MAX * value / max(values.values())))
        parts += [f'<rect x="{x}" y="{top}" width="{width}" height="{BAR_HEIGHT}" fill="{COLORS[side]}"/>',
                  text(x + width + 6, top + 13, f"{value:,.0f}" if value >= 100 else f"{value:.1f}")]
    return parts


def start_chart(panels_height, caption):
    width, height = 2 * (PANEL_WIDTH + MARGIN), HEADER + panels_height
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="13">',
             f'<rect width="{width}" height="{height}" fill="white"/>', text(width - MARGIN, 25, caption, 'text-anchor="end"')]
    for index, side in enumerate(COLORS):
        x = MARGIN + index * 160
        parts += [f'<rect x="{x}" y="14" width="12" height="12" fill="{COLORS[side]}"/>', text(x + 18, 25, LEGEND[side])]
    return parts


def latency_panel(x, y, title, curves):
    """Draw @curves on a logarithmic scale. They are {side: [(lowest, median, highest) in us for each percentile]}."""
    exponents = [math.log10(value) for curve in curves.values() for point in curve for value in point]
    low, high = math.floor(min(exponents)), math.floor(max(exponents)) + 1
    columns, bottom = [x + 70 + index * CURVE_STEP for index in range(len(PERCENTILES))], y + 44 + CURVE_HEIGHT

    def level(value):
        return round(bottom - CURVE_HEIGHT * (math.log10(value) - low) / (high - low))
    nodes, _, load = title.partition(", ")
    parts = [text(x, y + 12, nodes.capitalize(), 'font-weight="bold"'), text(x, y + 28, load, 'font-size="12"')]
    parts += [text(column, bottom + 18, name, 'text-anchor="middle"') for column, name in zip(columns, PERCENTILES.values())]
    for value in (10**exponent for exponent in range(low, high + 1)):
        parts += [f'<path d="M{columns[0]} {level(value)}H{columns[-1]}" stroke="#dee2e6"/>',
                  text(columns[0] - 6, level(value) + 4, f"{value / 1e3:g} ms", 'text-anchor="end"')]
    for side, curve in curves.items():
        lowest, median, highest = ([f"{column},{level(value)}" for column, value in zip(columns, values)] for values in zip(*curve))
        parts += [f'<polygon points="{" ".join(lowest + highest[::-1])}" fill="{COLORS[side]}" opacity="0.15"/>',
                  f'<polyline points="{" ".join(median)}" fill="none" stroke="{COLORS[side]}" stroke-width="2"/>']
    return parts


def latency_chart(panels):
    """Return a chart of @panels, which is {title: curves}."""
    parts = start_chart(math.ceil(len(panels) / 2) * CURVE_PANEL_HEIGHT, "Shaded: range of the runs")
    for index, (title, curves) in enumerate(panels.items()):
        parts += latency_panel(MARGIN + index % 2 * PANEL_WIDTH, HEADER + index // 2 * CURVE_PANEL_HEIGHT, title, curves)
    return "\n".join([*parts, "</svg>\n"])


def chart(name, results):
    parts = start_chart(len(CHARTS[name]) * PANEL_HEIGHT, CAPTIONS[name])
    for row, (case, title, divisor) in enumerate(CHARTS[name]):
        for column, nodes in enumerate(("one node", "three nodes")):
            values = {side: value / divisor for side, value in values_of(results, f"{nodes}, {case}").items()}
            parts += panel(MARGIN + column * PANEL_WIDTH, HEADER + row * PANEL_HEIGHT, f"{nodes.capitalize()}: {title}", values)
    return "\n".join([*parts, "</svg>\n"])


def main():
    results = [json.loads(line) for line in (ROOT / "bench" / "baseline" / "kafka.jsonl").read_text().splitlines()]
    for name in CHARTS:
        (ROOT / "docs" / f"kafka-{name}.svg").write_text(chart(name, results))


if __name__ == "__main__":
    main()
