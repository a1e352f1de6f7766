#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Draw the saved comparison with Kafka (baseline/kafka.jsonl) as bar charts in docs/kafka-*.svg."""
import json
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


def chart(name, results):
    width, height = 2 * (PANEL_WIDTH + MARGIN), HEADER + len(CHARTS[name]) * PANEL_HEIGHT
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="13">',
             f'<rect width="{width}" height="{height}" fill="white"/>', text(width - MARGIN, 25, CAPTIONS[name], 'text-anchor="end"')]
    for index, side in enumerate(COLORS):
        x = MARGIN + index * 160
        parts += [f'<rect x="{x}" y="14" width="12" height="12" fill="{COLORS[side]}"/>', text(x + 18, 25, LEGEND[side])]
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
