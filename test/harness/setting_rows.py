# SPDX-License-Identifier: Apache-2.0
"""The rows of src/wire/topic_config.def, each with a value that a topic with one replica accepts."""

import re
from collections import namedtuple
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TABLE = (ROOT / "src" / "wire" / "topic_config.def").read_text()
ROW = re.compile(r'^TOPIC_CONFIG\(\w+, "(\S+)", \w+, (\w+), (ANY|\w+\(.*?\)),\s+\S+,\s+(\w+),\s+\w*FLAG(?:\("(\S+?)")?', re.M)
# For each unit: a value, and the same value as the setting's own option takes it.
SAMPLES = {"TIME": ("7200000", "2h"), "BYTES": ("8388608", "8MiB"), "RATIO": ("0.25", "0.25"), "N": ("1", "1"), "TEXT": ("0:1", "0:1")}
SPECIAL = {
    "pyralog.table.indexes": "city:text",
    "remote.storage.enable": "false",  # These clusters have no object store.
    "flush.messages": "1000",  # 1 would contradict the sample of pyralog.sync.
}

Row = namedtuple("Row", "name value option has_effect")


def applies(row, values):
    """Return whether @row has an effect on a topic with the settings @values. This restates the table's ONLY_WITH column."""
    if row.name.startswith("retention."):
        return "delete" in values["cleanup.policy"] or values[row.name] == "-1"
    if row.name.endswith(("compaction.lag.ms", "delete.retention.ms", "dirty.ratio")):
        return "compact" in values["cleanup.policy"]
    if row.name.endswith(("before.max.ms", "after.max.ms")):
        return values["message.timestamp.type"] == "CreateTime"
    if row.name.startswith("pyralog.table."):
        return values["pyralog.table"] == "true"
    if row.name == "pyralog.sync.interval.ms":
        return values["pyralog.sync"] != "always"
    if row.name.startswith(("local.retention.", "remote.log.copy.")):
        return values["remote.storage.enable"] == "true"
    return row.has_effect


def parse_row(name, unit, allowed, group, flag):
    value, typed = SAMPLES[unit]
    if allowed.startswith("ONE_OF") or name in SPECIAL:
        value = typed = SPECIAL.get(name) or re.findall(r'[^"|]+', allowed)[2]  # The first choice is the default.
    return Row(name, value, flag and f"--{flag}={typed}", group != "NO_EFFECT")


ROWS = [parse_row(*columns) for columns in ROW.findall(TABLE)]
assert len(ROWS) == TABLE.count("\nTOPIC_CONFIG(")
ROWS = [row for row in ROWS if not row.name.startswith(("pyralog.remote.", "pyralog.fewer."))]  # No front end shows the internal settings.
