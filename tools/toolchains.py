# SPDX-License-Identifier: Apache-2.0
"""Checks the toolchains that the release build, coverage and the tests of Kafka clients need.

Debian's are too old, so setup.sh installs none.
"""

import re
import shutil
import subprocess
import sys

# For each program: the name of its toolchain, the oldest supported version, the argument that prints its version, and where to get it.
TOOLCHAINS = {
    "cargo": ("Rust", "1.100", "--version", "https://rustup.rs"),
    "cmake": ("CMake", "4.4", "--version", "https://cmake.org/download"),
    "gcc": ("GCC", "16", "-dumpfullversion", "https://gcc.gnu.org/install"),
    "go": ("Go", "1.27", "version", "https://go.dev/dl"),
    "javac": ("JDK", "25", "--version", "https://adoptium.net"),
    "mvn": ("Maven", "3.10", "--version", "https://maven.apache.org/download.cgi"),
    "node": ("Node.js", "26", "--version", "https://nodejs.org/en/download"),
}


def parse_version(text):
    """Return the first version in @text as a list of numbers, which is empty if there is none."""
    match = re.search(r"\d+(\.\d+)*", text)
    return [int(part) for part in match[0].split(".")] if match else []


def require(*programs):
    """Exit with a message that says what to install, unless each of @programs is on the PATH and new enough."""
    for program in programs:
        name, version_min, argument, url = TOOLCHAINS[program]
        advice = f"Install {name} {version_min} or later from {url}"
        if not (path := shutil.which(program)):
            sys.exit(f"{program} is not on the PATH. {advice}")
        output = subprocess.run([path, argument], stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False).stdout
        if parse_version(output) < parse_version(version_min):
            found = output.partition("\n")[0] or "no version"
            sys.exit(f"{path} reports {found}. {advice}")
