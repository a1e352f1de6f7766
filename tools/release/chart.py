# SPDX-License-Identifier: Apache-2.0
"""Pack the Helm chart. A chart is a plain archive, so this needs no helm."""

import shutil
import sys
import tempfile
from pathlib import Path

from .archive import write_tar
from .target import OUTPUT, ROOT, VERSION


def pack():
    with tempfile.TemporaryDirectory() as scratch:
        chart = shutil.copytree(ROOT / "packaging" / "chart", Path(scratch, "chart"))
        shutil.copy(ROOT / "LICENSE", chart)
        if f"\nversion: {VERSION}\nappVersion: {VERSION}\n" not in (chart / "Chart.yaml").read_text():
            sys.exit(f"package: set version and appVersion in packaging/chart/Chart.yaml to {VERSION}")
        write_tar(OUTPUT / f"pyralog-{VERSION}-chart.tgz", chart, "pyralog")
