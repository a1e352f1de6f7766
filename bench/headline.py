# SPDX-License-Identifier: Apache-2.0
"""The rows of `bench/run --headline`, and the pages that it writes from their results.

It takes 30 to 45 minutes. One node is compared in most cases, because three JVMs and their clients starve on a small machine.
"""

import json
import re

import plot
from common.programs import ROOT, Failure, shorten
from peers import kafka
from rows import ROWS, THOUSANDS

MARK = "<!-- headline -->"
RUNS, BULK_SECONDS, TAIL_SECONDS = 3, 15, 30
# The figures of the native protocol: the title of each line, the field that it shows, and its case in each column.
NATIVE = [
    (
        "One producer, p50 latency, us",
        "p50",
        "always, 1 appender, 100 B",
        "one node, 1 producer, p50",
        "three nodes, W = 2, 1 producer, p50",
    ),
    (
        "64 producers, records/s",
        "value",
        "always, 64 blocking appenders, 100 B",
        "one node, 64 producers",
        "three nodes, W = 2, 64 producers",
    ),
    (
        "Batches of 1000, 8 in flight, records/s",
        "value",
        "always, batches of 1000, 8 outstanding, 100 B",
        f"one node, {THOUSANDS}",
        f"three nodes, W = 2, {THOUSANDS}",
    ),
    ("Sequential read, records/s", "value", "sequential read, records of 100 B", "one node, sequential read, each record", None),
]
# The main comparison with Kafka: the title of each line, and its case on one node.
COMPARISON = [
    ("Memory when idle", "resident memory, idle"),
    ("Start to the first acknowledged write", "start to first acknowledged write"),
    ("Pipeline at 5,000 records/s: CPU time", "pipeline at 5,000 records/s, server CPU"),
    ("Pipeline at 5,000 records/s: memory", "pipeline at 5,000 records/s, resident memory"),
    ("Pipeline at 5,000 records/s: p99 latency", "pipeline at 5,000 records/s, p99"),
    ("Pipeline at full speed", "pipeline at full speed"),
    ("Bulk writes of 1 KB", "1 KB on 16 partitions"),
    ("Bulk writes of 1 KB: CPU time", "server CPU, bulk, 1 KB"),
    ("Bulk writes of 1 KB: memory", "resident memory, bulk, 1 KB"),
    ("20,000 writes/s of 1 KB: p50 latency", "p50 at 20,000 records/s of 1 KB"),
    ("20,000 writes/s of 1 KB: p99 latency", "p99 at 20,000 records/s of 1 KB"),
]
# The README shows five of them, including one in which Kafka has been ahead.
README_ROWS = [
    "Memory when idle",
    "Start to the first acknowledged write",
    "Pipeline at 5,000 records/s: CPU time",
    "Bulk writes of 1 KB",
    "20,000 writes/s of 1 KB: p99 latency",
]
# The workloads of all comparisons with Kafka.
COMPARED = [f"one node, {case}" for _, case in COMPARISON] + [
    "one node, consume the newest records",
    "one node, consume the newest records, server CPU",
    "one node, server CPU, 20,000 records/s",
    *(
        f"three nodes, {case}"
        for case in (
            "32 producers",
            "server CPU, 32 producers",
            "1 KB on 16 partitions",
            "server CPU, bulk, 1 KB",
            "resident memory, bulk, 1 KB",
            "pipeline at 5,000 records/s, p99",
            "pipeline at 5,000 records/s, server CPU",
            "pipeline at 5,000 records/s, resident memory",
            "kill -9 of the leader to the next acknowledged write",
        )
    ),
]
UNITS = {"us": ("ms", 1e3), "bytes/s": ("MB/s", 1e6), "ns/record": ("us/record", 1e3)}


def entries(is_existing=False):
    """Return the entries to measure. Existing clusters have only one size, which leaves time for more cases."""
    if is_existing:
        return [entry for entry in ROWS if entry["row"] in ("K1", "K2", "K3", "K4", "K9", "K10")]
    native = {case for _, _, *cases in NATIVE for case in cases} | {"one node, cache flushes per batch"}
    chosen = [
        entry
        for entry in ROWS
        if entry["case"] in native
        or ("experiment" in entry and workload(entry) in COMPARED and (entry["against"] != kafka.SYNCED or entry["row"] in ("K1", "K3")))
    ]
    # P16 goes first, because a virtual disk stalls for a while after the other rows have freed their memory and files.
    return [entry | {"seconds": TAIL_SECONDS} for entry in ROWS if entry["row"] == "P16"] + chosen


def is_lost(line):
    """Return whether Kafka's median is better than Pyralog's, whatever the target allows."""
    if line.get("against") not in (kafka.UNSYNCED, kafka.SYNCED):
        return False
    return line["value"] < line["against_value"] if line["unit"].endswith("/s") else line["value"] > line["against_value"]


def amount(line, prefix="", with_range=True):
    """Format Pyralog's result in @line, or with the @prefix "against_" that of its reference."""
    if f"{prefix}value" not in line:
        return ""
    unit, divisor = UNITS.get(line["unit"], (line["unit"], 1))
    median, low, high = (shorten(line[prefix + name] / divisor) for name in ("value", "min", "max"))
    return f"{median} {unit}" + f" ({low} to {high})" * with_range


def workload(line):
    return "embedded, " * line["row"].startswith("N") + line["case"].partition(", against ")[0]


def table(head, rows):
    return "\n".join("| " + " | ".join(cells) + " |" for cells in [head, ["---"] * len(head), *rows])


def origin(lines):
    first = lines[0]
    where = (
        f"Measured on the existing clusters {first['clusters']}, with the clients of"
        if "clusters" in first
        else "All servers and clients shared one host. They ran"
    )
    return f"{where} commit {first['commit']} on {first['machine']}. Figures are medians; runs per figure: {first['runs']}."


def readme(lines):
    by_case, head = {line["case"]: line for line in lines}, "Workload ([details](docs/benchmarks.md#headline-results))"
    compared = []
    for title, case in (row for row in COMPARISON if row[0] in README_ROWS):
        theirs, posix = (by_case.get(f"one node, {case}, against {side}") for side in (kafka.UNSYNCED, kafka.POSIX))
        if theirs and posix:
            compared.append([title, amount(theirs, "", False), amount(posix, "against_", False), amount(theirs, "against_", False)])
            compared[-1][3 if is_lost(theirs) else 1] = f"**{compared[-1][3 if is_lost(theirs) else 1]}**"
    return [
        (
            f"One node against one broker of Apache Kafka {kafka.KAFKA_RELEASE}, with the same Kafka clients. Pyralog syncs each write "
            "before it acknowledges it, and Kafka does not. Containers get the POSIX backend, because they block io_uring."
        ),
        table([head, "Pyralog", "With the POSIX backend", "Kafka"], compared),
        origin(lines),
    ]


def target(line):
    allowance = f", after adding {shorten(line['allowance'] / 1e3)} ms for durable writes" if "allowance" in line else ""
    text = re.sub(
        r"(?:ratio|value)?([<>])=(.*)", lambda match: f"at {'most' if match[1] == '<' else 'least'} {match[2]}{allowance}", line["aim"]
    )
    text = re.sub(r"value>(\d+)", lambda match: f"over {int(match[1]):,}", text)
    return {True: f"Met: {text}", False: f"**Missed:** {text}", None: ""}[line["met"]]


def p50(line):
    """Return the latency that the report quotes from @line, unless it is the line's main result."""
    return f", p50 {shorten(line['p50'])} us" if line["case"] in NATIVE[0] and line["unit"] != "us" else ""


def details(lines, has_plot):
    lost = [
        f"- {line['row']}, {workload(line)}: {amount(line, '', False)}, against {amount(line, 'against_', False)} for {line['against']}"
        for line in lines
        if is_lost(line)
    ]
    posix = {workload(line): amount(line, "against_") for line in lines if line.get("against") == kafka.POSIX}
    rows = [
        [
            f"{line['row']}: {workload(line)}",
            amount(line) + p50(line),
            posix.get(workload(line), ""),
            line.get("against") or "",
            amount(line, "against_"),
            shorten(line["ratio"]) if line.get("ratio") else "",
            target(line),
        ]
        for line in lines
        if line.get("against") != kafka.POSIX
    ]
    return [
        f"{origin(lines)} The lowest and highest run are in parentheses. [headline.jsonl](../bench/baseline/headline.jsonl) has all results.",
        *(["**Kafka is ahead in these cases:**", "\n".join(lost)] if lost else ["Kafka is ahead in none of these cases."]),
        *["![Latency percentiles of Pyralog and Kafka](headline-latency.svg)"] * has_plot,
        "The ratio says how many times better Pyralog is. If the target says \"at most\", it is Pyralog's cost divided by the reference's.",
        table(["Workload", "Pyralog", "With the POSIX backend", "Reference", "Its result", "Ratio", "Target"], rows),
    ]


def page(name, paragraphs, directory):
    """Return the page @name with @paragraphs between its markers. A report outside the source tree has only the paragraphs."""
    parts, text = (ROOT / name).read_text(encoding="utf-8").split(MARK), "\n\n".join(paragraphs) + "\n"
    if len(parts) != 3:
        raise Failure(f"{name} must contain the line '{MARK}' twice")
    return MARK.join([parts[0], f"\n{text}", parts[2]]) if directory == ROOT else text


def write(lines, directory):
    """Write the results @lines, their plot and the pages below @directory."""
    order = [entry["case"] for entry in ROWS]
    lines, panels = sorted(lines, key=lambda line: order.index(line["case"])), {}
    for line in lines:
        if "percentiles" in line and line["against"] != kafka.POSIX:
            panels.setdefault(re.sub(r"p\d+|longest pause", "latency", workload(line)), {}).update(line["percentiles"])
    files = {
        "bench/baseline/headline.jsonl": "".join(json.dumps(line) + "\n" for line in lines),
        "docs/benchmarks.md": page("docs/benchmarks.md", details(lines, bool(panels)), directory),
    }
    if panels:
        files["docs/headline-latency.svg"] = plot.latency_chart(panels)
    if "clusters" not in lines[0]:
        files["README.md"] = page("README.md", readme(lines), directory)
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text, encoding="utf-8")
