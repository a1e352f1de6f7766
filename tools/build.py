#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Configure build/KIND from tools/meson/KIND.ini and compile all or part of it.

PYRALOG_WERROR=1, which .ci/run sets, turns warnings into errors in that directory from then on.
"""
import argparse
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
    """Return meson's list of "tests", "targets" or "buildoptions" for build/@kind."""
    return json.loads((ROOT / "build" / kind / "meson-info" / f"intro-{topic}.json").read_text())


def suites_of(test):
    return {suite.split(":")[-1] for suite in test["suite"]}


def tests_of(kind, suites):
    """Return the meson tests of build/@kind that belong to one of @suites."""
    return [test for test in introspect(kind, "tests") if suites & suites_of(test)]


def tests_matching(kind, name):
    """Return the meson test @name of build/@kind, or the tests of the directory @name, such as test/unit/wal."""
    if not name.startswith("test/"):
        return [test for test in introspect(kind, "tests") if test["name"] == name]
    directories = (ROOT / name, ROOT / "build" / kind / name)
    return [test for test in introspect(kind, "tests")
            if any(Path(word).is_relative_to(directory) for word in test["cmd"] for directory in directories)]


def configure(kind):
    """Set up build/@kind with tests. A directory that tools/run.sh has set up keeps its object files."""
    directory = ROOT / "build" / kind
    machine_file = ROOT / "tools" / "meson" / f"{kind}.ini"
    options = {"tests": "enabled"}
    if os.environ.get("PYRALOG_WERROR") == "1":
        options["werror"] = "true"
    defines = [f"-D{name}={value}" for name, value in options.items()]
    # Meson reads the options of a machine file only once, so a changed file needs a new directory.
    stamp = directory / ".machine-file"
    if not (directory / "build.ninja").exists() or (stamp.exists() and stamp.read_text() != machine_file.read_text()):
        shutil.rmtree(directory, ignore_errors=True)
        files = ["--native-file", machine_file]
        if kind in EMULATORS:
            files = ["--cross-file", f"{sysroot_of(kind)}.ini", "--cross-file", machine_file]
        subprocess.run(["meson", "setup", *defines, *files, directory, ROOT], check=True)
    elif options.items() - {(row["name"], str(row["value"]).lower()) for row in introspect(kind, "buildoptions")}:
        subprocess.run(["meson", "setup", "--reconfigure", *defines, directory, ROOT], check=True)
    stamp.write_text(machine_file.read_text())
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
    if options.suites:
        files |= files_for_tests(targets, tests_of(options.kind, set(options.suites.split(","))))
    if options.programs:
        files |= {target["filename"][0] for target in targets
                  if target["type"] == "executable" and re.fullmatch(options.programs, target["name"])}
    if options.test:
        tests = tests_matching(options.kind, options.test)
        if not tests:
            names = sorted(test["name"] for test in introspect(options.kind, "tests"))
            sys.exit(f"unknown test program '{options.test}'; choose from: {' '.join(names)}")
        files |= files_for_tests(targets, tests) | {directory / "build.ninja"}
    return sorted(os.path.relpath(path, directory) for path in files)


def main():
    parser = argparse.ArgumentParser(prog="tools/build.py", description=__doc__)
    parser.add_argument("kind", metavar="KIND",
                        choices=sorted(path.stem for path in ROOT.glob("tools/meson/*.ini")))
    subset = parser.add_argument_group("partial builds", "These options add up. Without any, everything is built.")
    subset.add_argument("--without", metavar="DIR", help="build everything outside this source directory")
    subset.add_argument("--suites", metavar="A,B", help="build what these meson suites need")
    subset.add_argument("--test", metavar="NAME", help="build what this meson test, or directory of tests, needs")
    subset.add_argument("--programs", metavar="REGEX", help="build the executables with these names")
    options = parser.parse_args()
    try:
        configure(options.kind)
    except subprocess.CalledProcessError as error:
        return error.returncode
    command = ["ninja", "-k", "0", "-C", ROOT / "build" / options.kind, *select_targets(options)]
    return subprocess.run(command, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
