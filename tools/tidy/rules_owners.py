# SPDX-License-Identifier: Apache-2.0
"""Which file may assign which field of a large struct; CONTRIBUTING.md explains the marks."""

import re

from .rules_includes import FEATURES
from .source import Problem

STRUCT = re.compile(r"(?:Built by: ([^\n]*)\n)?^struct (\w+) \{\n(.*?)^\};", re.S | re.M)
FIELD = re.compile(r"(\w+)(?:\[[^]]*\])?;")
FILE = re.compile(r"[\w/]+(?:\.[ch]\b|/)")
ASSIGNMENT = r"(\w+)((?:\.\w+|\[[^]]*\])*)\s*([-+*/|&]?=(?!=)(?: true;)?|\+\+|--)"
# The modules that are checked, besides the one that declares a struct.
USERS = ["partition", "node", "embed", "coordinator"] + FEATURES
RAISES = ("= true;", "|=", "+=", "++")


def marked_fields(body):
    """Yield (field, owning files, is a signal) for each field. A shared field has no owners."""
    section, comment = [], ""
    for line in body.splitlines():
        comment += line
        field = FIELD.search(re.sub(r"/\*.*|^ *\*.*", "", line))
        mark = re.search(r"Owner: .*?\. |/\* Shared\.", line)
        owners = FILE.findall(mark[0]) if mark else section
        if field:
            yield field[1], owners, "Signal" in comment
            comment = ""
        else:
            section = owners


def writes(source, struct, signals):
    """Yield a match for each assignment to a field of @struct, and each mutable alias of one."""
    names = {struct, struct.split("_")[0], *re.findall(rf"struct {struct} \*(\w+)", source.code)}
    access = rf"\b(?:{'|'.join(names)})(?:->|\.)"
    for match in re.finditer(access + ASSIGNMENT, source.code):
        if (match[1] + match[2]).split(".")[-1] not in signals or match[3] not in RAISES:
            yield match
    yield from re.finditer(rf"  struct \w+ \*\w+ =\s+&[\w>-]*{access}(\w+)\b(?!->)", source.code)


def owners(tree):
    """R71: only its owner assigns a field."""
    sources = tree.under("src")
    for header in (source for source in sources if "/* Owner: " in source.text):
        signals = {
            name
            for other in tree.under(f"src/{header.module()}")
            if "Signal" in other.text
            for name, _, is_signal in marked_fields(other.text)
            if is_signal
        }
        users = tree.under(*(f"src/{module}" for module in [header.module()] + USERS))
        for builders, struct, body in STRUCT.findall(header.text):
            owned = {name: files for name, files, _ in marked_fields(body) if files}
            for source in users if owned else ():
                for match in writes(source, struct, signals):
                    files = owned.get(match[1])
                    if files and not any(f"/{file}" in source.path for file in files + FILE.findall(builders)):
                        yield Problem(
                            source.path,
                            source.line_of(match.start()),
                            "R71",
                            f"{files[0]} owns '{match[1]}' of struct {struct}: move this logic there",
                        )


def replica_status(tree):
    """R71: the node reads a replica through its status."""
    for source in tree.under("src/node"):
        for match in re.finditer(r"replica_consensus|->partition->(?!segments|name|assignment_epoch)", source.code):
            yield Problem(
                source.path, source.line_of(match.start()), "R71", "this is private to src/partition: use partition/replica/status.h"
            )


RULES = [owners, replica_status]
