# SPDX-License-Identifier: Apache-2.0
"""Builds other versions of pyralog: an earlier one from the git history, and an imitation of the next one."""

import fcntl
import re
import shutil
import subprocess

import harness

TARGET = "src/cli/pyralog"
RELEASES = {"0.3.0": "a2be14e33", "0.4.0": "cd3c866e", "0.5.0": "fa1367aed"}  # Their commits.
ZERO_UNIONS = "-fzero-init-padding-bits=unions"  # Releases before 0.5.0 expect this of the compiler, but do not ask for it.
SOURCES = (".python-version", "bench", "bindings", "configs", "docs", "examples", "include", "packaging", "src", "test", "tools")


def build(tree, build_type="plain"):
    """Build the source @tree, and return its program. By default it is not optimized, which is quicker."""
    compiler = subprocess.check_output([harness.ROOT / "tools" / "compiler.sh"], text=True).strip()
    has_flag = subprocess.run(f"{compiler} {ZERO_UNIONS} -E -", shell=True, input=b"", capture_output=True, check=False).returncode == 0
    options = [f"-Dbuildtype={build_type}", f"-Dc_args=-w {ZERO_UNIONS if has_flag else ''}", "-Dtests=disabled"]
    subprocess.run(["env", f"CC={compiler}", "meson", "setup", *options, "build"], cwd=tree, stdout=2, check=True)
    subprocess.run(["ninja", "--quiet", "-C", "build", TARGET], cwd=tree, stdout=2, check=True)
    return tree / "build" / TARGET


def empty_tree(name):
    tree = harness.ROOT / "build" / f"pyralog-{name}"
    shutil.rmtree(tree, ignore_errors=True)
    tree.mkdir(parents=True)
    return tree


def build_commit(commit, build_type="plain"):
    """Return the program of @commit, which is built on first use, or None if the git history lacks that commit."""
    name = f"{commit}-{build_type}"
    program, git = harness.ROOT / "build" / f"pyralog-{name}" / "build" / TARGET, ["git", "-C", harness.ROOT]
    (harness.ROOT / "build").mkdir(exist_ok=True)
    with open(harness.ROOT / "build" / f"pyralog-{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # Several test programs may need it at once.
        if program.exists():
            return program
        if not shutil.which("git") or subprocess.run([*git, "cat-file", "-e", commit], capture_output=True, check=False).returncode != 0:
            return None
        tree = empty_tree(name)
        subprocess.run(["tar", "-x"], input=subprocess.check_output([*git, "archive", commit]), cwd=tree, check=True)
        return build(tree, build_type)


def edit(path, pattern, replacement):
    text, count = re.subn(pattern, replacement, path.read_text())
    assert count > 0, f"{path} no longer matches {pattern}"
    path.write_text(text)


def build_next(version):
    """Return a program that has one more feature level, and the protocol @version, in which common messages have another field."""
    tree = empty_tree("next")
    files = [path for path in harness.ROOT.glob("[!.]*") if path.is_file()]
    subprocess.run(["cp", "-R", *SOURCES, *files, tree], cwd=harness.ROOT, check=True)
    edit(tree / "src/wire/messages.h", r"(#define WIRE_VERSION) +\d+", rf"\1 {version}")
    edit(
        tree / "src/wire/messages.def",
        r"WIRE_END\((append|append_response|leaders|topic|txn_marker)\)",
        rf'WIRE_FIELD(\1, {version}, U32, added, "") \g<0>',
    )
    edit(tree / "src/metadata/records.h", r"FEATURE_LEVEL_MAX = \w+", r"\g<0> + 1")
    edit(
        tree / "src/node/shard/feature_level.c",
        r"feature_level_of_version\(uint32_t version\)\n\{",
        rf"\g<0> if (version >= {version}) return FEATURE_LEVEL_MAX;",
    )
    return build(tree)
