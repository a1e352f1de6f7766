#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Run one of the checks that need a compiler or a linter. Prints one TAP case per file.

    tools/lint.py format       clang-format would change nothing
    tools/lint.py clang-tidy   the checks in .clang-tidy but the static analyzer, on src/, using the compile commands of the release build
    tools/lint.py tidy-tests   the same on the tests, benchmarks and examples
    tools/lint.py analyzer     clang's static analyzer on src/
    tools/lint.py ruff         ruff would reformat no Python file, and finds nothing with the rules in .ruff.toml
    tools/lint.py headers      each header compiles alone, and the public header also as C99 and C++
    tools/lint.py symbols      the release build has no mutable globals, stray exports or mutants

clang-tidy and the analyzer are slow, so ~/.cache/pyralog/lint records the files that were clean, for all checkouts. The key covers
the file, the project headers that it includes, the compiler flags, the linter's version and checks, and this script.

Debian 12 has no package of ruff, so the first run installs it from PyPI into ~/.cache/pyralog/ruff-VERSION.
"""

import contextlib
import fcntl
import functools
import hashlib
import json
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import build

ROOT = build.ROOT
C_DIRECTORIES = ("include", "src", "test", "bench", "examples")
RELEASE = build.directory_under_test()
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "pyralog", "lint")
CACHE_SECONDS = 14 * 24 * 3600  # An entry is removed once it has not been used for this long.
CLANG = "clang-22"
CLANG_TIDY = "clang-tidy-22"
CLANG_FORMAT = "clang-format-22"  # Other versions lay out a few macros and casts differently.
RUFF_VERSION = "0.17.9"
TIDY_NODES = 20000  # The analyzer's budget of states per function. Its default is 225,000.
# Only gcc knows the first two of these flags. The others do not change any finding, and differ between checkouts.
FLAGS_IGNORED = ("-mstringop-strategy", "-fzero-init-padding-bits", "-ffile-prefix-map", "-Werror")
FORMAT_CHUNK = 20  # Files per clang-format call. Starting it takes as long as checking one file.


class Tap:
    """Prints one TAP line per case and counts the failures."""

    def __init__(self):
        self.count, self.failed = 0, 0

    def case(self, name, problem=""):
        self.count += 1
        if problem:
            self.failed += 1
            for line in problem.strip().splitlines():
                print(f"# {line}")
        print(f"{'not ' if problem else ''}ok {self.count} - {name}", flush=True)

    def end(self):
        print(f"1..{self.count}")
        return 1 if self.failed else 0


def files(*suffixes, directories=C_DIRECTORIES):
    found = [path for directory in directories for path in (ROOT / directory).rglob("*") if path.suffix in suffixes and path.is_file()]
    return sorted(found)


def name_of(path):
    return str(path.relative_to(ROOT))


def is_in_src(path):
    return (ROOT / "src") in path.parents


def run(command, **options):
    done = subprocess.run(
        [str(argument) for argument in command],
        stdin=subprocess.DEVNULL,
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        check=False,
        **options,
    )
    return done.returncode, done.stdout


def parallel_map(function, items):
    with ThreadPoolExecutor(os.cpu_count() or 1) as pool:
        return list(pool.map(function, items))


def check_format(tap):
    def check(some):
        return run([CLANG_FORMAT, "--dry-run", "-Werror", *some])

    paths = files(".c", ".h")
    chunks = [paths[first : first + FORMAT_CHUNK] for first in range(0, len(paths), FORMAT_CHUNK)]
    for chunk, (status, _) in zip(chunks, parallel_map(check, chunks)):
        for path in chunk:
            own_status, output = check([path]) if status != 0 else (0, "")
            advice = f"{output}\nrun {CLANG_FORMAT} -i on it"
            tap.case(name_of(path), advice if own_status != 0 else "")


def install_ruff():
    """Return the path of ruff. On first use, install it into a virtual environment that all checkouts share."""
    environment = CACHE.with_name(f"ruff-{RUFF_VERSION}")
    ruff = environment / "bin" / "ruff"
    environment.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{environment}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if ruff.exists():
            return ruff

        status, output = run([sys.executable, "-m", "venv", "--clear", environment])
        if status == 0:
            status, output = run([environment / "bin" / "pip", "install", "--only-binary=:all:", f"ruff=={RUFF_VERSION}"])
        if status != 0:
            raise build.Unavailable(f"{output}\ncannot install ruff {RUFF_VERSION} from PyPI into {environment}")
    return ruff


def check_ruff(tap):
    try:
        ruff = install_ruff()
    except build.Unavailable as error:
        tap.case("install ruff", str(error))
        return

    for command, repair in (("format --check", "format"), ("check", "check --fix")):
        status, output = run([ruff, *command.split(), "--no-cache"])
        tap.case(f"ruff {command}", f"{output}\nrun {ruff} {repair} --no-cache" if status != 0 else "")


INCLUDE = re.compile(r'^\s*#\s*include\s*["<]([^">]+)', re.M)


@functools.cache
def read_source(path):
    """Return a hash of the name and text of @path, and the project headers that it includes."""
    text, headers = path.read_text(errors="replace"), []
    for name in INCLUDE.findall(text):
        bases = (path.parent, ROOT / "src", ROOT / "include", ROOT / "test", ROOT / "test" / "unit", ROOT / "bench")
        headers += [(base / name).resolve() for base in bases if (base / name).is_file()][:1]
    return hashlib.sha256(f"{name_of(path)}\0{text}".encode()).digest(), headers


def cache_key(path, settings):
    """Return the cache key of @path. @settings has the tool's version, configuration and options."""
    hashes, waiting = {}, [path]
    while waiting:
        source = waiting.pop()
        if source not in hashes:
            hashes[source], headers = read_source(source)
            waiting += headers
    return hashlib.sha256(b"".join([Path(__file__).read_bytes(), settings.encode(), *sorted(hashes.values())])).hexdigest()


FILE_SCOPE_NAME = re.compile(r"^(?:static\b[^;={]*?(\w+) ?[(\[=;]|(?:struct|enum|union) (\w+) \{|#define (\w+)|int (main)\b)", re.M)
ENUM_BODY = re.compile(r"^enum\b[\w ]*(\{.*?\});", re.M | re.S)


def group_files(commands):
    """Return lists of files that have the same compiler flags and define different names."""
    groups = []
    for path, flags in commands.items():
        text = re.sub(r"/\*.*?\*/", "", path.read_text(), flags=re.S)
        names = {"".join(match) for match in FILE_SCOPE_NAME.findall(text)}
        names.update(re.findall(r"[{,]\s*(\w+)", "".join(ENUM_BODY.findall(text))))
        key = (path.parent, flags)
        group = next((one for one in groups if one[0] == key and not one[1] & names), None)
        if not group:
            groups.append(group := (key, set(), []))
        group[1].update(names)
        group[2].append(path)
    return [paths for _, _, paths in groups]


def run_clang_tidy(path, flags, checks):
    """Return what @checks, which modify those of .clang-tidy, find in @path."""
    status, output = run(
        [
            CLANG_TIDY,
            "--quiet",
            f"--checks={checks}",
            path,
            "--",
            f"-working-directory={RELEASE}",
            *flags,
            # Test cases are built without these, which change libc's macros.
            "-O2",
            "-D_FORTIFY_SOURCE=2",
            "-Wno-unknown-warning-option",
            # Replaces bugprone-reserved-identifier, the slowest of all checks.
            "-Wreserved-identifier",
        ],
        env=dict(os.environ, GLIBC_TUNABLES="glibc.malloc.hugetlb=1"),
    )
    lines = [line for line in output.splitlines() if not re.match(r"\d+ warnings? (generated|treated)|Suppressed|Use -header", line)]
    return "" if status == 0 else "\n".join(lines) or f"exit status {status}"


@contextlib.contextmanager
def joined_file(paths):
    """Yield the name of a temporary file that holds the text of all @paths.

    The linters spend most of their time in headers, so they first check such a file. Only if they find something there do they
    check each file alone.
    """
    with tempfile.NamedTemporaryFile("w", suffix=".c", dir=RELEASE) as joined:
        # An #undef makes readability-duplicate-include forget the previous file.
        print(*(path.read_text() for path in paths), sep="#undef NEXT_FILE\n", file=joined, flush=True)
        yield joined.name


def tidy_group(paths, flags):
    """Return clang-tidy's findings in each of @paths, without those of the analyzer."""
    if len(paths) > 1:
        with joined_file(paths) as joined:
            # gcc checks each file for shadowed names.
            if not run_clang_tidy(joined, [*flags, "-Wno-shadow", f"-iquote{paths[0].parent}"], "-clang-analyzer-*"):
                return [""] * len(paths)
    return [run_clang_tidy(path, flags, "-clang-analyzer-*") for path in paths]


def analyze_group(paths, flags):
    """Return the static analyzer's findings in each of @paths."""
    budget = ("-Xclang", "-analyzer-config", "-Xclang", f"max-nodes={TIDY_NODES}")
    return [run_clang_tidy(path, [*flags, *budget], "-bugprone-*,-cert-*,-misc-*,-performance-*,-readability-*") for path in paths]


def check_files(tap, commands, settings, check_group):
    """Check those files of @commands, a dict of their compiler flags, that the cache does not know to be clean.

    check_group(paths, flags) returns the findings in each path. @settings is the linter's version and configuration.
    """
    CACHE.mkdir(parents=True, exist_ok=True)
    entries = {path: CACHE / cache_key(path, f"{settings} {flags}") for path, flags in sorted(commands.items())}
    groups = group_files({path: commands[path] for path, entry in entries.items() if not entry.exists()})
    problems = {}
    for paths, found in zip(groups, parallel_map(lambda paths: check_group(paths, commands[paths[0]]), groups)):
        problems.update(zip(paths, found))
    for path, entry in entries.items():
        tap.case(name_of(path), problems.get(path, ""))
        if not problems.get(path):
            entry.touch()
    for entry in CACHE.iterdir():
        with contextlib.suppress(FileNotFoundError):  # Another linter may be removing it.
            if entry.stat().st_mtime < time.time() - CACHE_SECONDS:
                entry.unlink()


def compiled_files():
    """Yield each compile command of the build with the project's C files that it compiles: one, or those of a unit."""
    for row in json.loads((RELEASE / "compile_commands.json").read_text()):
        path = Path(row["directory"]) / row["file"]
        paths = map(Path, re.findall(r"#include<(.*)>", path.read_text())) if "-unity" in path.name else [path]
        yield row, [path for path in map(Path.resolve, paths) if ROOT in path.parents and RELEASE not in path.parents]


def tidy_commands():
    """Return the compiler flags of each file of the release build."""
    commands = {}
    for row, paths in compiled_files():
        # Omit the compiler, the files, and the directory for each target's generated files unless it has any.
        flags = shlex.split(re.search(r" (-.*?) -MD ", row["command"])[1])
        flags = [flag for flag in flags if not flag.startswith(FLAGS_IGNORED)]
        for path in paths:
            commands.setdefault(path, flags if any((RELEASE / flags[0][2:]).glob("*.h")) else flags[1:])
    return commands


def tidy_settings():
    return run([CLANG_TIDY, "--version"])[1].partition("Host CPU")[0] + (ROOT / ".clang-tidy").read_text()


def check_clang_tidy(tap, in_src=True):
    commands = {path: flags for path, flags in tidy_commands().items() if is_in_src(path) == in_src}
    check_files(tap, commands, tidy_settings(), tidy_group)


def check_analyzer(tap):
    # The analyzer is slow, so it skips test code. ASan and UBSan find the same bugs there.
    commands = {path: flags for path, flags in tidy_commands().items() if is_in_src(path)}
    check_files(tap, commands, f"{tidy_settings()} analyzer", analyze_group)


def check_headers(tap):
    flags = ["-fsyntax-only", "-Wall", "-Wextra", "-Werror", "-D_GNU_SOURCE", "-Iinclude", "-Isrc", "-Itest", "-Ibench"]
    jobs = [(path, [CLANG, "-x", "c", "-std=c23", "-Wno-unused-function"]) for path in files(".h")]
    public = ROOT / "include" / "pyralog.h"
    for compiler in ("gcc", CLANG):
        jobs.append((public, [compiler, "-x", "c", "-std=c99", "-pedantic"]))
        jobs.append((public, [compiler, "-x", "c++", "-std=c++11", "-pedantic"]))

    def check(job):
        path, compiler = job
        # Including the header twice also checks its include guard.
        include = f'#include "{path}"\n#include "{path}"\nint header_is_included;\n'
        done = subprocess.run(
            [*compiler, *flags, "-"], input=include, cwd=ROOT, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False
        )
        return done.stdout if done.returncode != 0 else ""

    for (path, compiler), problem in zip(jobs, parallel_map(check, jobs)):
        tap.case(f"{name_of(path)} as {compiler[3][5:]} with {compiler[0]}", problem)


def mutable_symbols(object_path):
    """Return the names of the object's variables in writable sections."""
    names = set()
    for line in run(["objdump", "-t", object_path])[1].splitlines():
        match = re.match(r"[0-9a-f]+ .{7} (\S+)\s+[0-9a-f]+ (?:\.\w+ )?(\S+)$", line)
        if match and re.match(r"\.(data|bss|tdata|tbss)\b(?!\.rel\.ro)|\*COM\*", match[1]):
            if not match[2].startswith(".") and match[2] != match[1]:
                names.add(re.sub(r"\.\d+$", "", match[2]))
    return names


# The exceptions to R39: {file: its variables}.
STATE_ALLOWED = {
    "src/io/turn.c": {"current_turn"},  # A blocking call must know which thread makes it.
    "src/io/affinity.c": {"cores_before_pin"},  # Belongs to a thread, like its affinity.
    "src/server/process/map_guard.c": {"this_thread"},  # A signal handler takes no context.
    "src/profile/sampler.c": {"samplers"},  # The same, for SIGPROF.
    "src/transport/nng_stream.c": {"nng_once"},  # nng is initialized once per process.
    "src/transport/http_client.c": {"curl", "curl_once"},  # libcurl is loaded once per process.
    "src/security/tls_memory.c": {"watcher", "thread_sum"},  # OpenSSL passes no context to its allocator.
    "src/sql/extension.c": {"sqlite3_api"},  # SQLite requires this global of every extension.
}


def check_state(tap):
    """R39: no mutable state at file scope in src/."""
    for row, paths in compiled_files():
        paths = list(filter(is_in_src, paths))
        names = mutable_symbols(RELEASE / row["output"]) if paths else set()
        for path in paths:
            names -= STATE_ALLOWED.get(name_of(path), set())
        # The object file of a unit does not say which source file defines a variable, so blame those that mention it.
        for path in paths:
            own = sorted(name for name in names if name in path.read_text())
            tap.case(
                f"{name_of(path)} has no mutable state",
                f"{name_of(path)}:1: rule R39: mutable state at file scope: {', '.join(own)}; pass a context instead" if own else "",
            )


def check_exports(tap):
    """R16: every symbol that the libraries export starts with pyr_."""
    shared = [
        path
        for path in RELEASE.glob("src/lib/libpyralog.so*")
        if path.is_file() and not path.is_symlink() and not path.name.endswith((".p", ".symbols"))
    ]
    static = list(RELEASE.glob("src/lib/libpyralog.a"))
    for path in shared + static:
        command = ["nm", "-D", "--defined-only"] if path in shared else ["nm", "-g", "--defined-only"]
        bad = [
            line
            for line in run([*command, path])[1].splitlines()
            if re.match(r"[0-9a-f]+ [B-TV-Z] ", line) and not re.search(r" pyr_\w+(@.*)?$", line)
        ]
        bad = [line for line in bad if " A PYRALOG_" not in line]
        tap.case(f"{path.name} exports pyr_ only", "\n".join(bad))


def check_mutants(tap):
    """The release binaries contain no mutant, not even its name."""
    table = ROOT / "src" / "base" / "mutant.def"
    names = re.findall(r"^X\((\w+)", table.read_text(), re.M) if table.exists() else []
    targets = build.introspect(RELEASE, "targets")
    for target in targets:
        if target["type"] not in ("executable", "shared library") or "/src/" not in target["defined_in"].removeprefix(str(ROOT)):
            continue
        path = Path(target["filename"][0])
        if not path.exists():
            continue
        stripped = path.with_suffix(".stripped")
        run(["objcopy", "--strip-all", path, stripped])
        text = stripped.read_bytes()
        stripped.unlink()
        found = [name for name in names if name.encode() in text and re.search(rb"\b" + name.encode() + rb"\b", text)]
        tap.case(f"{path.name} contains no mutant name", ", ".join(found))


def check_symbols(tap):
    check_state(tap)
    check_exports(tap)
    check_mutants(tap)


CHECKS = {
    "format": check_format,
    "clang-tidy": check_clang_tidy,
    "tidy-tests": functools.partial(check_clang_tidy, in_src=False),
    "analyzer": check_analyzer,
    "ruff": check_ruff,
    "headers": check_headers,
    "symbols": check_symbols,
}


def main(arguments):
    if len(arguments) != 1 or arguments[0] not in CHECKS:
        print(f"usage: tools/lint.py {' | '.join(CHECKS)}", file=sys.stderr)
        return 2
    tap = Tap()
    CHECKS[arguments[0]](tap)
    return tap.end()


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
