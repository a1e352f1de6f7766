# SPDX-License-Identifier: Apache-2.0
"""Builds the Go programs of the suites, with the installed Go and its usual caches."""

import hashlib
import json
import shutil

import interop
import toolchains

# Go must not download another version of itself.
ENVIRONMENT = {"GOFLAGS": "-buildvcs=false", "GOTOOLCHAIN": "local"}


def go(*words, cwd):
    toolchains.require("go")
    return interop.run("go", *words, cwd=cwd, env=ENVIRONMENT, seconds_max=3600)


def build_tests(module, package, program):
    """Compile the tests of @package in @module as @program. They need their source, which is copied to source/ beside the program."""
    source = program.parent / "source"
    output = go("mod", "download", "-json", module, cwd=program.parent)
    shutil.copytree(json.loads(output[output.index("{") :])["Dir"], source)
    interop.run("chmod", "-R", "u+w", source)
    go("test", "-c", "-vet=off", "-o", program, package, cwd=source)


def install_program(source):
    """Return the program that is built from our own module in the directory @source."""
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(source.iterdir()))).hexdigest()
    directory = interop.cached(f"{source.name}-{digest[:8]}", lambda directory: go("build", "-o", directory / source.name, cwd=source))
    return directory / source.name
