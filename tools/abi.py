#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Compare the stable C API with its baseline, src/lib/pyralog.abi. src/lib/README.md has the rules.

    tools/abi.py check     fail if the API differs from the baseline; prints TAP
    tools/abi.py update    add new functions, fields and constants to the baseline, unless a change would break old programs

The baseline holds the stable declarations as C. This script compiles both versions into libraries of empty functions, and lets
abidiff compare those. The result therefore depends neither on the build nor on the version of the compiler.
"""

import re
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BASELINE = "src/lib/pyralog.abi"
MAP = "src/lib/pyralog.map"
PREAMBLE = """/* SPDX-License-Identifier: Apache-2.0 */
/* The stable C API, with the symbol version of each function. Written by `tools/abi.py update`. */
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
"""
DECLARATION = re.compile(r"^(?:#define PYR_[^\n]*|(?:struct|enum) \w+ \{.*?\n\};|(?:PYR_API|typedef|struct) [^;]*;)", re.M | re.S)
FUNCTION = re.compile(r"^/\* (?P<version>\S+) \*/ (?P<prototype>[^(]*?(?P<name>\w+)\(.*);$", re.M)
GROWABLE = re.compile(r"^struct (?P<name>\w+) \{\n(?P<fields>(?:    .*\n)*?)    uint64_t reserved\[(?P<words>\d+)\];\n\};", re.M)


def symbol_versions(root):
    """Return {function: its symbol version} of the linker's version script."""
    blocks = re.findall(r"^(PYRALOG_\S+) \{(.*?)\}", (root / MAP).read_text(), re.M | re.S)
    return {name: version for version, block in blocks for name in re.findall(r"\bpyr_\w+", block)}


def headers(root):
    """Return the text of each public header, after those that it includes."""
    texts = {}

    def visit(name):
        text = (root / "include" / name).read_text().replace("__extension__ enum PYR_NODISCARD", "enum")
        for included in re.findall(r"^#include <(pyralog/\w+\.h)>", text, re.M):
            visit(included)
        texts[name] = text

    visit("pyralog.h")
    return list(texts.values())


def declarations(text):
    """Yield the declarations in @text without comments, with one line for each field."""
    for found in DECLARATION.findall(re.sub(r"/\*.*?(\*/|\Z)", "", text, flags=re.S)):
        line = " ".join(found.split()).replace("( ", "(")
        head, _, body = line.partition(" { ")
        if body:
            yield "\n    ".join([head + " {", *re.findall(r"\w[^;,]*[;,]?", body.removesuffix(" };"))]) + "\n};"
        elif not line.startswith(("#define PYR_API", "#define PYR_NODISCARD")):
            yield line


def stable_api(root):
    """Return the text that the baseline should have."""
    versions, lines = symbol_versions(root), []
    for header in headers(root):
        for line in declarations(header.partition(" * Unstable:")[0]):
            if function := re.match(r"PYR_API ([^(]*?(\w+)\(.*)", line):
                line = f"/* {versions.get(function[2])} */ {function[1]}"
            lines.append(line + "\n")
    return PREAMBLE + "".join(lines)


def map_problems(root):
    """Return where the version script disagrees with the headers or with the project's version."""
    versions, problems = symbol_versions(root), []
    declared = set(re.findall(r"^PYR_API[^;(]*?\b(pyr_\w+)\(", "".join(headers(root)), re.M))
    stable = {function["name"] for function in FUNCTION.finditer(stable_api(root))}
    for name in sorted(declared | set(versions)):
        if name not in declared or name not in versions:
            problems.append(f"{name} must be both in a public header and in {MAP}")
        elif (name in stable) == ("UNSTABLE" in versions[name]):
            problems.append(f"{name} is {'stable' if name in stable else 'unstable'} in its header, but has the version {versions[name]}")
    release = re.search(r"\bversion: '(\d+)\.(\d+)", (root / "meson.build").read_text()).groups()
    for unstable in set(re.findall(r"UNSTABLE_(\d+)\.(\d+)", " ".join(versions.values()))):
        if list(map(int, unstable)) < list(map(int, release)):
            problems.append(f"rename PYRALOG_UNSTABLE_{'.'.join(unstable)} to PYRALOG_UNSTABLE_{'.'.join(release)} in {MAP}")
    return "\n".join(problems)


def hide_new_fields(old, new):
    """Return the API @new as programs built for @old see it: the space of the new fields is still part of `reserved`."""
    old_counts = {struct["name"]: struct["fields"].count("\n") for struct in GROWABLE.finditer(old)}

    def hide(struct):
        name, fields = struct["name"], struct["fields"].splitlines()
        count = old_counts.get(name, len(fields))
        kept, added = "".join(fields[:count]), "".join(fields[count:])
        if not added:
            return struct[0]
        first = re.search(r"(\w+)(\[.*?\])?;", added)[1]
        return (
            f"struct whole_{name} {{ {kept} {added} }};\n"
            f'_Static_assert(offsetof(struct whole_{name}, {first}) % 8 == 0, "{name}.{first} lies in old padding");\n'
            f"struct tail_{name} {{ {added} uint64_t reserved[{struct['words']}]; }};\n"
            f"struct {name} {{ {kept} uint64_t reserved[sizeof(struct tail_{name}) / 8]; }};"
        )

    return GROWABLE.sub(hide, new)


def run(command):
    """Return the output of @command if it fails, and otherwise an empty string."""
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
    return f"{done.stdout}{command[0]} exited with status {done.returncode}\n" if done.returncode else ""


def compile_stubs(api, library):
    """Build @library with an empty function for each prototype in @api. Return the compiler's errors."""
    source, script = library.with_suffix(".c"), library.with_suffix(".map")
    # The argument of exit keeps the compiler from merging the functions.
    source.write_text("#include <stdlib.h>\n" + FUNCTION.sub(r"\g<prototype> { exit(__LINE__); }", api))
    names = {}
    for function in FUNCTION.finditer(api):
        names.setdefault(function["version"], []).append(function["name"])
    script.write_text("".join(f"{version} {{ {'; '.join(names[version])}; }};\n" for version in names))
    return run(["cc", "-g", "-w", "-shared", "-fPIC", f"-Wl,--version-script={script}", "-o", library, source])


def breaking_changes(old, new):
    """Return a description of the changes from the API @old to @new that would break a compiled program."""
    lines = set(new.splitlines())
    # abidiff cannot see macros.
    problems = "".join(f"changed or removed: {line}\n" for line in old.splitlines() if line.startswith("#define") and line not in lines)
    with tempfile.TemporaryDirectory(prefix="pyralog-abi-") as directory:
        before, after = Path(directory, "old.so"), Path(directory, "new.so")
        errors = compile_stubs(old, before) + compile_stubs(hide_new_fields(old, new), after)
        return problems + (errors or run(["abidiff", "--no-default-suppression", "--no-added-syms", "--no-show-locs", before, after]))


def main(arguments):
    if arguments not in (["check"], ["update"]):
        print(__doc__, file=sys.stderr)
        return 2
    old, new = (ROOT / BASELINE).read_text(), stable_api(ROOT)
    cases = {f"{MAP} lists the public functions": map_problems(ROOT), "no change breaks old programs": breaking_changes(old, new)}
    if arguments == ["update"] and not any(cases.values()):
        (ROOT / BASELINE).write_text(new)
        old = new
    cases[f"{BASELINE} is up to date"] = "" if old == new else "the stable API has changed; run tools/abi.py update"
    for number, (name, problem) in enumerate(cases.items(), 1):
        for line in problem.splitlines():
            print(f"# {line}")
        print(f"{'not ' if problem else ''}ok {number} - {name}")
    print(f"1..{len(cases)}")
    return 1 if any(cases.values()) else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
