#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Configure one kind of build and compile it.

The kind `release` has meson's defaults, and is in build/. Every other kind has the options in tools/meson/KIND.ini, and is in
build/KIND. Unless that file names a compiler, tools/compiler.sh chooses one. With CI=true, warnings are errors in that directory
from then on.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
KINDS = ["release", *sorted(path.stem for path in ROOT.glob("tools/meson/*.ini"))]
# Cross builds run under an emulator, with the libraries that tools/sysroot.py downloads.
EMULATORS = {"arm64": "qemu-aarch64-static", "s390x": "qemu-s390x-static"}
# Without this version, tools/python.sh chooses the system's Python, which cannot build or run bindings/python.
PYTHON_VERSION = (ROOT / ".python-version").read_text().strip()
IS_PYTHON_TOO_OLD = sys.version_info < tuple(map(int, PYTHON_VERSION.split(".")))
PYTHON_TOO_OLD = f"the Python package needs Python {PYTHON_VERSION}, and there is no python{PYTHON_VERSION} on the PATH"


class Unavailable(Exception):
    """This machine lacks something that a test needs. The test is skipped with this reason."""


def directory_of(kind):
    return ROOT / "build" if kind == "release" else ROOT / "build" / kind


def directory_under_test():
    """Return the build directory of the `meson test` that runs this script, or else that of the release build."""
    return Path(os.environ.get("PYRALOG_BUILD", directory_of("release")))


def sysroot_of(kind):
    return ROOT / "build" / "sysroot" / kind


def emulator_of(kind):
    """Return the command prefix that is needed to run a program of the build @kind."""
    return [EMULATORS[kind], "-L", str(sysroot_of(kind))] if kind in EMULATORS else []


def prepare(*command, timeout=600):
    """Run a setup command. If it fails, raise Unavailable with the end of its output."""
    env = dict(os.environ, LC_ALL="C", DEBIAN_FRONTEND="noninteractive")
    try:
        done = subprocess.run(
            [str(word) for word in command],
            stdin=subprocess.DEVNULL,
            text=True,
            env=env,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
            check=False,
            timeout=timeout,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(f"{command[0]}: {error}"[:200]) from error
    if done.returncode != 0:
        raise Unavailable(f"{command[0]}: {' '.join(done.stdout.split())[-160:]}")


def introspect(directory, topic):
    """Return meson's list of "tests", "targets" or "buildoptions" for the build in @directory."""
    return json.loads((directory / "meson-info" / f"intro-{topic}.json").read_text())


def suites_of(test):
    return {suite.split(":")[-1] for suite in test["suite"]}


def reset_if_changed(directory, inputs):
    """Remove the configuration of the build in @directory, unless it was made from the text @inputs."""
    stamp = directory / ".configured-from"
    if not stamp.exists() or stamp.read_text() != inputs:
        # Meson's own --wipe would also delete the other builds in build/.
        shutil.rmtree(directory / "meson-private", ignore_errors=True)
        (directory / "build.ninja").unlink(missing_ok=True)
        directory.mkdir(parents=True, exist_ok=True)
        stamp.write_text(inputs)


def configure(kind, with_tests=True):
    """Set up the build @kind, or bring it up to date. Raises CalledProcessError."""
    directory = directory_of(kind)
    options = {}
    if with_tests:
        options["tests"] = "enabled"
    if os.environ.get("CI") == "true":
        options["werror"] = "true"
    command = ["meson", "setup", *(f"-D{name}={value}" for name, value in options.items()), directory, ROOT]

    # Meson looks at the compiler and at the options of a machine file only once.
    compiler = subprocess.check_output(["bash", ROOT / "tools" / "compiler.sh"], text=True).strip()
    inputs = subprocess.check_output(f"{compiler} -dumpversion", shell=True, text=True) + compiler + "\n"
    if kind != "release":
        machine_file = ROOT / "tools" / "meson" / f"{kind}.ini"
        inputs += machine_file.read_text()
        if kind in EMULATORS:
            command += ["--cross-file", f"{sysroot_of(kind)}.ini", "--cross-file", machine_file]
        else:
            command += ["--native-file", machine_file]
    reset_if_changed(directory, inputs)

    if not (directory / "build.ninja").exists():
        if shutil.which("ccache") and not os.environ.get("CC"):
            compiler = f"ccache {compiler}"  # As meson would, if it chose the compiler.
        subprocess.run(command, env=dict(os.environ, CC=compiler), check=True)
    elif options.items() - {(row["name"], str(row["value"]).lower()) for row in introspect(directory, "buildoptions")}:
        subprocess.run([*command, "--reconfigure"], check=True)
    else:
        subprocess.run(["ninja", "-C", directory, "build.ninja"], check=True)


def compile_targets(kind, targets=()):
    """Compile the ninja @targets of the build @kind, by default all. Raises CalledProcessError."""
    subprocess.run(["ninja", "-C", directory_of(kind), *targets], stdout=sys.stdout, check=True)


def main():
    parser = argparse.ArgumentParser(prog="tools/build.py", description=__doc__)
    parser.add_argument("kind", choices=KINDS)
    parser.add_argument("target", nargs="*", help="a ninja target, such as src/cli/pyralog (default: everything)")
    options = parser.parse_args()
    try:
        configure(options.kind, with_tests=False)
        compile_targets(options.kind, options.target)
    except subprocess.CalledProcessError as error:
        return error.returncode
    return 0


if __name__ == "__main__":
    sys.exit(main())
