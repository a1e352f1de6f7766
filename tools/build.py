#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Configure build/KIND from tools/meson/KIND.ini and compile all or part of it."""
import argparse
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tap import Unavailable

ROOT = Path(__file__).resolve().parent.parent
# Cross builds run under an emulator, with the libraries that tools/sysroot.py downloads.
EMULATORS = {"arm64": "qemu-aarch64-static", "s390x": "qemu-s390x-static"}


def sysroot_of(kind):
    return ROOT / "build" / "sysroot" / kind


def emulator_of(kind):
    """Return the command prefix that is needed to run a program of build/@kind."""
    return [EMULATORS[kind], "-L", str(sysroot_of(kind))] if kind in EMULATORS else []


def prepare(*command, timeout=600):
    """Run a setup command. If it fails, raise Unavailable with the end of its output."""
    env = dict(os.environ, LC_ALL="C", DEBIAN_FRONTEND="noninteractive")
    try:
        done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, text=True,
                              env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              errors="replace", check=False, timeout=timeout)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(f"{command[0]}: {error}"[:200]) from error
    if done.returncode != 0:
        raise Unavailable(f"{command[0]}: {' '.join(done.stdout.split())[-160:]}")


def introspect(kind, topic):
    """Return meson's list of "tests" or "targets" for build/@kind."""
    return json.loads((ROOT / "build" / kind / "meson-info" / f"intro-{topic}.json").read_text())


def suites_of(test):
    return {suite.split(":")[-1] for suite in test["suite"]}


def tests_of(kind, suites):
    """Return the meson tests of build/@kind that belong to one of @suites."""
    return [test for test in introspect(kind, "tests") if suites & suites_of(test)]


def configure(kind):
    """Run meson setup, unless build/@kind already has the current options."""
    directory = ROOT / "build" / kind
    machine_file = ROOT / "tools" / "meson" / f"{kind}.ini"
    stamp = directory / ".machine-file"
    options = ["-Dtests=enabled", "--native-file", str(machine_file)]
    if kind in EMULATORS:
        options[1:] = ["--cross-file", f"{sysroot_of(kind)}.ini", "--cross-file", str(machine_file)]
    digest = hashlib.sha256(machine_file.read_bytes() + str(options).encode()).hexdigest()
    if not ((directory / "build.ninja").exists() and stamp.exists() and stamp.read_text() == digest):
        shutil.rmtree(directory, ignore_errors=True)
        subprocess.run(["meson", "setup", *options, directory, ROOT], check=True)
        stamp.write_text(digest)
    # Regenerate first, so that the lists of targets and tests are current.
    subprocess.run(["ninja", "-C", directory, "build.ninja"], check=True)


def files_for_tests(targets, tests):
    """Return the build outputs that @tests run or depend on."""
    outputs = {target["id"]: target["filename"] for target in targets}
    known = {path for paths in outputs.values() for path in paths}
    return {path for test in tests for target in test["depends"] for path in outputs.get(target, [])} | \
        {word for test in tests for word in test["cmd"] if word in known}


def select_targets(options):
    """Return the ninja targets for the command line @options. An empty list means all."""
    directory = ROOT / "build" / options.kind
    targets = introspect(options.kind, "targets")
    files = set()
    if options.without:
        files = {path for target in targets for path in target["filename"]
                 if target["build_by_default"]
                 and not Path(path).is_relative_to(directory / options.without)}
    elif options.suites:
        suites = set(options.suites.split(","))
        files = files_for_tests(targets, tests_of(options.kind, suites))
        # The programs that tools/canary.py and tools/fuzz.py run are not meson tests.
        extra = r"canary|canary_fuzz|fuzz_\w+" if "fuzz" in suites else "canary"
        files |= {target["filename"][0] for target in targets
                  if target["type"] == "executable" and re.fullmatch(extra, target["name"])}
    elif options.tests_in:
        names = {words[1] for line in options.tests_in.read_text().splitlines() if (words := line.partition("#")[0].split())}
        files = files_for_tests(targets, [test for test in introspect(options.kind, "tests") if test["name"] in names])
    elif options.target:
        files = {directory / target for target in options.target}
    elif options.test:
        tests = {test["name"]: test for test in introspect(options.kind, "tests")}
        if options.test not in tests:
            sys.exit(f"unknown test program '{options.test}'; choose from: {' '.join(sorted(tests))}")
        files = files_for_tests(targets, [tests[options.test]]) | {directory / "build.ninja"}
    return sorted(os.path.relpath(path, directory) for path in files)


def main():
    parser = argparse.ArgumentParser(prog="tools/build.py", description=__doc__)
    parser.add_argument("kind", metavar="KIND",
                        choices=sorted(path.stem for path in ROOT.glob("tools/meson/*.ini")))
    subset = parser.add_mutually_exclusive_group()
    subset.add_argument("--without", metavar="DIR", help="leave out one source directory")
    subset.add_argument("--suites", metavar="A,B", help="build only what these meson suites need")
    subset.add_argument("--test", metavar="NAME", help="build only what this meson test needs")
    subset.add_argument("--tests-in", metavar="FILE", type=Path, help="build only the meson tests in the second column of this file")
    subset.add_argument("--target", metavar="PATH", action="append", help="build only this ninja target; may be repeated")
    options = parser.parse_args()
    try:
        configure(options.kind)
    except subprocess.CalledProcessError as error:
        return error.returncode
    command = ["ninja", "-C", ROOT / "build" / options.kind, *select_targets(options)]
    return subprocess.run(command, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
