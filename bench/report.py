# SPDX-License-Identifier: Apache-2.0
"""Keep the published results in results.jsonl, and generate the figures of docs/benchmarks.md and other pages from that file.

A page marks each generated section with two equal comments, such as <!-- losses -->.
"""

import collections
import json
import re

import plot
from common.programs import ROOT, Failure, shorten
from peers.kafka import KAFKA_RELEASE, POSIX, SYNCED, UNSYNCED
from rows import AREAS, ROWS, STORES, TITLES

RESULTS, PAGE, PLOT = "bench/results.jsonl", "docs/benchmarks.md", "docs/figures/benchmarks.svg"
PUBLISHED = [entry for entry in ROWS if entry["part"]]
# The references that a user could choose instead. The others are bare yardsticks, or Pyralog under another load.
PEERS = {UNSYNCED, SYNCED, "LMDB", "RocksDB", "SQLite", "etcd", "Redis", "librdkafka", "confluent-kafka", "MirrorMaker 2"}
PEERS |= {"version 0.3.0", "version 0.4.0"}
# The README's table: the title of each line, and its row and workload on one node.
README_ROWS = [
    ("Memory when idle", "K5", "memory, idle"),
    ("Start to the first acknowledged write", "K5", "start to first write"),
    ("Pipeline at 5,000 records/s: CPU time", "K9", "5,000 records/s, CPU"),
    ("Bulk writes of 1 KB", "K2", "1 KB, 16 partitions"),
    ("20,000 writes/s of 1 KB: p99 latency", "K3", "p99"),
]
# The tables of the guide that compares embedded stores, in the same form.
STORES_PAGE = "docs/guides/choosing-a-store.md"
STORE_TABLES = {
    "in-memory": [
        ("Gets", "E1", "get"),
        ("Puts, unordered table", "E2", "one thread"),
        ("Puts, ordered table", "E2", "one thread, ordered table"),
        ("Puts that each survive `kill -9`", "E3", "one thread"),
        ("Scanned keys", "E1", "scan"),
        ("Disk after the load", "E4", "disk after the load"),
        ("Disk after overwriting it three times", "E4", "disk after overwrites"),
        ("Disk after deleting every key", "E4", "disk after deleting every key"),
        ("Resident memory after the load", "E4", "memory after the load"),
        ("Open after `kill -9`", "E5", "after kill -9"),
        ("Open after `kill -9` amid overwrites at full speed", "E5", "after kill -9 amid overwrites"),
    ],
    "on-disk": [
        ("Gets", "E6", "loaded in batches, get, warm"),
        ("Cold gets", "E6", "loaded in batches, get, cold"),
        ("80% gets, 20% puts", "E6", "loaded in batches, 80% get, 20% put"),
        ("Scanned keys", "E6", "loaded in batches, scan"),
    ],
}
# The unit in which a result is shown if it is at least 1 in that unit.
LARGER_UNITS = {"us": ("ms", 1e3), "bytes/s": ("MB/s", 1e6), "bytes": ("MB", 1e6), "ns/record": ("us/record", 1e3)}
NOT_MEASURED = "Not measured"


def read_aim(aim):
    """Return the field that @aim limits, its comparison and its number."""
    if not (match := re.fullmatch(r"(ratio|value)(<=|>=)([0-9.]+)", aim)):
        raise Failure(f"rows.py: '{aim}' is not a valid target")
    return match[1], match[2], float(match[3])


def key(line):
    """Identify a result or an entry. A result no longer counts once its target has changed."""
    return line["row"], line["case"], line["aim"]


def by_case(lines):
    return {key(line): line for line in lines}


def workload(line):
    return line["row"], line["case"].partition(", against ")[0]


def advantage(line):
    """Return how many times better Pyralog is than the reference, without any allowance, or else than the limit of its target."""
    if line["aim"].startswith("value"):
        ours, theirs = line["value"], read_aim(line["aim"])[2]
    elif "allowance" in line or "ratio" not in line:
        ours, theirs = line["value"], line["against_value"]
    else:
        ours, theirs = line["ratio"], 1
    better, worse = (ours, theirs) if line["unit"].endswith("/s") else (theirs, ours)
    return better / worse if worse else float("inf")


def is_lost(line):
    """Return whether a peer is ahead, whatever the target allows."""
    return line.get("against") in PEERS and not line["aim"].startswith("value") and advantage(line) < 1


# -- Tables --


def amount(value, line, with_unit=True):
    """Format @value in the unit in which the result of @line is shown."""
    unit, divisor = LARGER_UNITS.get(line["unit"], (line["unit"], 1))
    if line["value"] < divisor:
        unit, divisor = line["unit"], 1
    return shorten(value / divisor) + f" {unit}" * with_unit


def markdown(head, rows):
    return "\n".join("|" + "|".join(cells) + "|" for cells in [head, ["---"] * len(head), *rows])


def reference(line):
    if "against_value" not in line:
        return ""
    allowance = f" + {amount(line['allowance'], line, False)}" if "allowance" in line else ""
    return f"{line['against']}: {amount(line['against_value'], line, False)}{allowance}"


def target(entry, line):
    if not entry["aim"]:
        return ""
    name, comparison, number = read_aim(entry["aim"])
    sign = "≤" if comparison == "<=" else "≥"
    if name == "ratio":
        limit = f"{sign}{number:g}×"
    else:
        limit = sign + (amount(number, line) if line else shorten(number))
    return {True: f"{limit} met", False: f"**{limit} missed**", None: limit}[line["met"] if line else None]


def machine_marks(lines):
    """Return a footnote mark for each machine of @lines. The one with the most lines comes first, and has none."""
    counts = collections.Counter(line["machine"] for line in lines)
    return {machine: "†" * rank for rank, (machine, _) in enumerate(counts.most_common())}


def table(entries, results):
    """Return a line for each target of @entries. Comparisons without a target join the first line of their workload."""
    groups, rows, previous_row = {}, [], None
    for entry in entries:
        groups.setdefault(workload(entry), []).append(entry)
    for (row, case), group in groups.items():
        main = [entry for entry in group if entry["aim"]] or group[:1]
        others = [reference(results[key(entry)]) for entry in group if entry not in main and key(entry) in results]
        if row != previous_row:
            rows.append([f"**{row}: {TITLES[row]}**", "", "", "", "", ""])
        previous_row = row
        for entry in main:
            if not (line := results.get(key(entry))):
                rows.append([case, NOT_MEASURED, entry.get("against", ""), "", target(entry, None), ""])
                continue
            references, others = "<br>".join([reference(line), *others]).removeprefix("<br>"), []
            ratio = f"{shorten(line['ratio'])}×" if "ratio" in line else ""
            runs = f"{line['runs']}×{line['seconds']}s" if line["seconds"] else str(line["runs"])
            runs += machine_marks(results.values())[line["machine"]]
            rows.append([case, amount(line["value"], line), references, ratio, target(entry, line), runs])
    return markdown(["Case", "Pyralog", "Reference", "Ratio", "Target", "Runs"], rows)


# -- The sections of the pages --


def origin(lines):
    if not lines:
        return "Nothing has been measured for this version yet."
    versions = " and ".join(sorted({line["version"] for line in lines}))
    machines = (f" Lines with {mark} are from {machine}." if mark else f"{machine}." for machine, mark in machine_marks(lines).items())
    return f"Measured with version {versions} on {''.join(machines)}"


def summary(results):
    verdicts = [results.get(key(entry), {}).get("met") for entry in PUBLISHED if entry["aim"]]
    unmeasured = f", and {verdicts.count(None)} are not measured" if None in verdicts else ""
    return f"{origin(results.values())} Of {len(verdicts)} targets, {verdicts.count(True)} are met and {verdicts.count(False)} are missed{unmeasured}."


def losses(results):
    """Return a line for each row in which a peer is ahead or a target is missed."""
    rows = []
    for area, titles in AREAS.items():
        for row, title in titles.items():
            lines, ahead = [line for line in results.values() if line["row"] == row], []
            for peer in dict.fromkeys(line["against"] for line in lines if is_lost(line)):
                compared = [line for line in lines if line.get("against") == peer]
                worst = 1 / min(map(advantage, compared))
                ahead.append(f"{peer} in {sum(map(is_lost, compared))} of {len(compared)}, by up to {shorten(worst)}×")
            verdicts = [line["met"] for line in lines if line["aim"]]
            if ahead or False in verdicts:
                missed = f"{verdicts.count(False)} of {len(verdicts)}" if False in verdicts else ""
                rows.append([f"[{row}: {title}](#{anchor(area)})", "<br>".join(ahead), missed])
    return markdown(["Row", "Cases in which a peer is ahead", "Missed targets"], rows) if rows else "No saved result shows a loss."


def anchor(area):
    return area.lower().replace(" ", "-")


def readme(results):
    by_name, rows, shown = {(line["row"], line["case"]): line for line in results.values()}, [], []
    for title, row, case in README_ROWS:
        theirs, posix = (by_name.get((row, f"one node, {case}, against {side}")) for side in (UNSYNCED, POSIX))
        if not theirs or not posix:
            rows.append([title, NOT_MEASURED, "", ""])
            continue
        cells = [title, *(amount(value, theirs) for value in (theirs["value"], posix["against_value"], theirs["against_value"]))]
        winner = 3 if is_lost(theirs) else 1
        cells[winner] = f"**{cells[winner]}**"
        rows.append(cells)
        shown += [theirs, posix]
    head = ["Workload ([details](docs/benchmarks.md#against-kafka))", "Pyralog", "With the POSIX backend", f"Kafka {KAFKA_RELEASE}"]
    return f"{markdown(head, rows)}\n\n{origin(shown)}"


def stores(results, titles):
    """Return a table with a column for each embedded store. The best result of a line is bold."""
    by_name, rows = {(line["row"], line["case"]): line for line in results.values()}, []
    for title, row, case in titles:
        lines = [by_name.get((row, f"{case}, against {store}")) for store in STORES]
        if not (ours := next(filter(None, lines), None)):
            rows.append([title, NOT_MEASURED, *[""] * len(STORES)])
            continue
        values = [ours["value"], *(line and line["against_value"] for line in lines)]
        best = (max if ours["unit"].endswith("/s") else min)(value for value in values if value is not None)
        cells = [NOT_MEASURED if value is None else amount(value, ours) for value in values]
        rows.append([title, *(f"**{cell}**" if value == best else cell for cell, value in zip(cells, values))])
    return markdown(["", "Pyralog", *STORES], rows)


def fill(name, sections):
    """Return the page @name with each of @sections between its two marks."""
    text = (ROOT / name).read_text(encoding="utf-8")
    for section, content in sections.items():
        mark = f"<!-- {section} -->"
        parts = text.split(mark)
        if len(parts) != 3:
            raise Failure(f"{name} must contain the line '{mark}' twice")
        text = mark.join([parts[0], f"\n\n{content}\n\n", parts[2]])
    return text


def generate(lines):
    """Return the text of each generated file, by its name. Of several @lines for a case, the last one counts."""
    newest = by_case(lines)
    results = {key(entry): newest[key(entry)] for entry in PUBLISHED if key(entry) in newest}
    tables = {anchor(area): table([entry for entry in PUBLISHED if entry["row"] in rows], results) for area, rows in AREAS.items()}
    points = {row: [] for row in TITLES}
    for line in results.values():
        if line["aim"] or line.get("against") in PEERS:
            points[line["row"]].append((advantage(line), line["met"]))
    return {
        RESULTS: "".join(json.dumps(line) + "\n" for line in results.values()),
        PAGE: fill(PAGE, {"summary": summary(results), "losses": losses(results), **tables}),
        PLOT: plot.draw(AREAS, points),
        STORES_PAGE: fill(STORES_PAGE, {section: stores(results, titles) for section, titles in STORE_TABLES.items()}),
        "README.md": fill("README.md", {"performance": readme(results)}),
    }


def load():
    return [json.loads(text) for text in (ROOT / RESULTS).read_text(encoding="utf-8").splitlines()]


def save(lines):
    """Merge @lines into the saved results, and update the pages."""
    for name, text in generate([*load(), *lines]).items():
        (ROOT / name).write_text(text, encoding="utf-8")
