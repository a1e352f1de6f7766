#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check that Go's pprof reads the CPU profiles of the library and of a node, without their binaries."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import interop
import golang


def install():
    """Build the program that `go tool pprof` runs."""
    return interop.cached("pprof", lambda directory: golang.go("build", "-o", directory / "pprof", "cmd/pprof", cwd=directory))


def run(target, report):
    def top(source):
        return interop.run(install() / "pprof", "-top", source, env={"PPROF_TMPDIR": str(target.directory)})

    with report.case("a planted hot function comes out on top"):
        program, path = target.directory / "planted", target.directory / "cpu.pb.gz"
        shutil.copy(Path(os.environ["PYRALOG_BUILD"]) / "test" / "unit" / "profile" / "planted", program)
        path.write_bytes(subprocess.run([program], stdout=subprocess.PIPE, check=True).stdout)
        program.unlink()
        text = top(path)
        assert text.startswith("Type: cpu\n"), text  # No warning comes first.
        rows = [line.split() for line in text.partition("cum%\n")[2].splitlines()]
        assert rows[0][-1] == "planted_hot_function" and 60 < float(rows[0][1].rstrip("%")) < 95, text
        assert any(row[-1] == "main" and float(row[4].rstrip("%")) > 90 for row in rows), text
    with report.case("pprof fetches a profile from a node"):
        text = top(f"http://{target.cluster.nodes[1].http}/debug/pprof/profile?seconds=1")
        assert re.search(r"^Type: cpu\n.*\nDuration: \d", text, re.M), text


if __name__ == "__main__":
    interop.main(run, install, nodes=1)
