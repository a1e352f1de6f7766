# SPDX-License-Identifier: Apache-2.0
"""Whole files: license line, opening comment, length, directories' READMEs, the root."""

import re
from pathlib import Path

from .source import Problem

SPDX = "SPDX-License-Identifier: Apache-2.0"
FILE_LINES_MAX = 1000
FUNCTION_LINES_MAX = 70
COLUMNS_MAX = 100
README_LINES_MAX = 60
ROOT_FILES = {
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
    "LICENSE",
    "meson.build",
    "meson_options.txt",
    ".clang-format",
    ".python-version",
    ".ruff.toml",
    ".clang-tidy",
    ".gitignore",
    ".git",
}
ROOT_DIRECTORIES = {
    ".ci",
    ".git",
    ".github",
    "bench",
    "bindings",
    "build",
    "configs",
    "docs",
    "examples",
    "include",
    "packaging",
    "src",
    "test",
    "tools",
}
SCRIPT_SUFFIXES = {".py", ".sh", ".build", ".ini"}
SCRIPT_DIRECTORIES = (".ci", "bench", "bindings", "examples", "include", "src", "test", "tools")
# Directories outside src/ whose README.md must mention each C or Python file.
README_DIRECTORIES = ("test/lib", "test/sim", "bench", "examples", "tools")
ALLOCATES = re.compile(r"\b(io_alloc|io_alloc_raw|IO_RESIZE|IO_RESERVE|IO_ENSURE)\(\w")
DIVIDES_BUDGET = re.compile(r"budget_(cluster_)?limit\([^ ]*\) / (?!MIB)[0-9A-Z]")


def scripts(tree):
    """Return the scripts and build files of the tree."""
    found = [tree.root / "meson.build", tree.root / "meson_options.txt", tree.root / ".ci" / "run"]
    for directory in SCRIPT_DIRECTORIES:
        found += sorted(path for path in (tree.root / directory).rglob("*") if path.suffix in SCRIPT_SUFFIXES)
    return [path for path in found if path.is_file()]


def license_line(tree):
    """R7: every file begins with its license."""
    for source in tree.sources.values():
        if not source.lines or source.lines[0] != f"/* {SPDX} */":
            yield Problem(source.path, 1, "R7", f"the first line is not /* {SPDX} */, put it there")
    for path in scripts(tree):
        if not any(line == f"# {SPDX}" for line in path.read_text().splitlines()[:2]):
            yield Problem(path.relative_to(tree.root).as_posix(), 1, "R7", f"no '# {SPDX}' in the first two lines, put it there")


def opening_comment(tree):
    """R8: headers, tests and benchmarks start with a comment that says what they are."""
    for source in tree.sources.values():
        is_optional = source.path.endswith(".c") and (source.path.startswith("src/") or source.path[:-1] + "h" in tree.sources)
        if source.opening() is None and not is_optional:
            yield Problem(
                source.path, 1, "R8", "no opening comment after the license line: say what the file is, how it works and what must hold"
            )


def file_length(tree):
    """R6: a file has at most 1,000 lines."""
    for source in tree.sources.values():
        if len(source.lines) > FILE_LINES_MAX:
            yield Problem(source.path, FILE_LINES_MAX, "R6", f"{len(source.lines)} lines, at most {FILE_LINES_MAX}: split it by subject")


def function_length(tree):
    """R22: a function has at most 70 lines."""
    for source in tree.sources.values():
        for function in source.functions:
            if function.line_count() > FUNCTION_LINES_MAX:
                yield Problem(
                    source.path,
                    function.line_first,
                    "R22",
                    f"{function.name} has "
                    f"{function.line_count()} lines, at most {FUNCTION_LINES_MAX}: "
                    "move a step into a function of its own",
                )


def columns(tree):
    """R61: 100 columns."""
    for source in tree.sources.values():
        for number, line in enumerate(source.lines, 1):
            if len(line) > COLUMNS_MAX:
                yield Problem(source.path, number, "R61", f"{len(line)} columns, at most {COLUMNS_MAX}: break the line")


def header_guard(tree):
    """R47: an internal header is guarded by #pragma once."""
    for source in tree.sources.values():
        path = Path(source.path)
        if path.suffix != ".h" or path.parts[0] == "include":
            continue
        if "\n#pragma once\n" not in source.text:
            yield Problem(source.path, 1, "R47", "add #pragma once after the opening comment")


def readmes(tree):
    """R14: each directory says in at most 60 lines what it holds."""
    directories = [f"src/{module}" for module in tree.modules()]
    directories += [
        directory
        for directory in README_DIRECTORIES
        if any((tree.root / directory).glob("*.c")) or any((tree.root / directory).glob("*.py"))
    ]
    for directory in directories:
        name = f"{directory}/README.md"
        text = tree.read(name)
        if text is None:
            yield Problem(
                name,
                1,
                "R14",
                "missing: say what the directory owns, where it stands on "
                "the data's way, its files in reading order, what it must never do",
            )
            continue
        count = len(text.splitlines())
        if count > README_LINES_MAX:
            yield Problem(name, README_LINES_MAX, "R14", f"{count} lines, at most {README_LINES_MAX}: shorten it")
        for path in sorted((tree.root / directory).iterdir()):
            is_named = re.search(rf"(?<![\w.-]){re.escape(path.stem)}(?![\w-])", text)
            if (path.suffix in (".c", ".py") or (path.is_dir() and path.name != "__pycache__")) and not is_named:
                yield Problem(name, 1, "R14", f"does not mention {path.name}: say what it holds")


def map_of_maps(tree):
    """R14: src/README.md names each module."""
    text = tree.read("src/README.md")
    if text is None:
        yield Problem("src/README.md", 1, "R14", "missing: write the map of the modules")
        return
    for module in tree.modules():
        if not re.search(rf"(?<!\w){module}/", text):
            yield Problem("src/README.md", 1, "R14", f"does not name {module}/, add a line")


def root_files(tree):
    """R67: the root holds these files and no others."""
    for path in sorted(tree.root.iterdir()):
        allowed = ROOT_DIRECTORIES if path.is_dir() else ROOT_FILES
        if path.name not in allowed and path.name != "compile_commands.json":
            yield Problem(
                path.name,
                1,
                "R67",
                "does not belong into the root: move it into a directory, or add it to the list in tools/tidy/rules_files.py",
            )


def memory_parts(tree):
    """R72: each file that allocates belongs to a part of the node's memory, and only that table divides the budget."""
    table = "src/io/memory_parts.def"
    if (text := tree.read(table)) is None:
        return
    prefixes = tuple(f"src/{prefix}" for prefix in re.findall(r'"(\w+/[\w/.]*)"', text))
    for prefix in prefixes:
        if not any(path.startswith(prefix) for path in tree.sources):
            yield Problem(table, 1, "R72", f"no file's path starts with {prefix}: update the row")
    for source in tree.sources.values():
        for number, line in enumerate(source.lines if source.path.startswith("src/") else [], 1):
            if ALLOCATES.search(line) and not source.path.startswith(prefixes):
                yield Problem(source.path, number, "R72", f"allocates memory that belongs to no part: list the file in {table}")
            if DIVIDES_BUDGET.search(line):
                yield Problem(source.path, number, "R72", f"takes a fraction of the budget: use budget_fraction() and a row of {table}")


RULES = [license_line, opening_comment, file_length, function_length, columns, header_guard, readmes, map_of_maps, root_files, memory_parts]
