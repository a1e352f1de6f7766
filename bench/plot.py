# SPDX-License-Identifier: Apache-2.0
"""Draw the latency percentiles of the headline results as an SVG chart."""

import math

COLORS = {"Pyralog": "#d9480f", "Kafka": "#495057", "synced Kafka": "#adb5bd"}
LEGEND = {"Pyralog": "Pyralog (fsync)", "Kafka": "Kafka (no fsync)", "synced Kafka": "Kafka with flush.messages=1"}
PANEL_WIDTH, MARGIN, HEADER = 380, 16, 44
PERCENTILES = {"p50": "p50", "p90": "p90", "p99": "p99", "p999": "p99.9", "worst": "max"}
CURVE_PANEL_HEIGHT, CURVE_HEIGHT, CURVE_STEP = 210, 130, 68


def text(x, y, words, attributes=""):
    return f'<text x="{x}" y="{y}" {attributes}>{words}</text>'


def start_chart(panels_height, caption):
    width, height = 2 * (PANEL_WIDTH + MARGIN), HEADER + panels_height
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" font-family="sans-serif" font-size="13">',
        f'<rect width="{width}" height="{height}" fill="white"/>',
        text(width - MARGIN, 25, caption, 'text-anchor="end"'),
    ]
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
        parts += [
            f'<path d="M{columns[0]} {level(value)}H{columns[-1]}" stroke="#dee2e6"/>',
            text(columns[0] - 6, level(value) + 4, f"{value / 1e3:g} ms", 'text-anchor="end"'),
        ]
    for side, curve in curves.items():
        lowest, median, highest = ([f"{column},{level(value)}" for column, value in zip(columns, values)] for values in zip(*curve))
        parts += [
            f'<polygon points="{" ".join(lowest + highest[::-1])}" fill="{COLORS[side]}" opacity="0.15"/>',
            f'<polyline points="{" ".join(median)}" fill="none" stroke="{COLORS[side]}" stroke-width="2"/>',
        ]
    return parts


def latency_chart(panels):
    """Return a chart of @panels, which is {title: curves}."""
    parts = start_chart(math.ceil(len(panels) / 2) * CURVE_PANEL_HEIGHT, "Shaded: range of the runs")
    for index, (title, curves) in enumerate(panels.items()):
        parts += latency_panel(MARGIN + index % 2 * PANEL_WIDTH, HEADER + index // 2 * CURVE_PANEL_HEIGHT, title, curves)
    return "\n".join([*parts, "</svg>\n"])
