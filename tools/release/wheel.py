# SPDX-License-Identifier: Apache-2.0
"""Build the Python wheel, which contains the static server program, and have auditwheel check and tag it."""

import shlex
import sys
import tempfile
from pathlib import Path

from . import archive
from .libraries import CFLAGS
from .target import OUTPUT, ROOT, VERSION, WORK, run

TOOLS = ["setuptools==84.2.1", "cffi==2.1.1", "auditwheel==6.8.2", "patchelf==0.19.3.0"]
# The extension module is linked against the C library of Debian 13, but uses nothing newer than this version; see old_glibc.c.
POLICY = "manylinux_2_34"


def install_tools():
    """Return the directory with the programs of a virtual environment that has TOOLS."""
    environment = WORK / sys.implementation.cache_tag
    if not environment.exists():
        run(sys.executable, "-m", "venv", environment)
    run(environment / "bin" / "pip", "install", *TOOLS)
    return environment / "bin"


def pack(target):
    archive.compile_in(target.build, target, ["src/lib/libpyralog.a"])
    programs = install_tools()
    compiler = shlex.join(target.compiler)
    old_glibc = target.directory / "old_glibc.o"
    run(*target.compiler, "-std=c17", *CFLAGS.split(), "-c", Path(__file__).with_name("old_glibc.c"), "-o", old_glibc)
    # This Python's headers serve both architectures: the module uses only the stable ABI, whose types are the same on both.
    variables = {
        "PYRALOG_BUILD": target.build,
        "PYRALOG_BUNDLE": target.tree,
        "CC": compiler,
        "LDSHARED": f"{compiler} -shared -s -Wl,--gc-sections {shlex.quote(str(old_glibc))}",
        "PKG_CONFIG_LIBDIR": f"{target.libdir}/pkgconfig:{target.build}/meson-private",
        "_PYTHON_HOST_PLATFORM": f"linux-{target.cpu}",
    }
    for old in OUTPUT.glob(f"pyralog-{VERSION}-*_{target.cpu}.whl"):
        old.unlink()
    with tempfile.TemporaryDirectory() as scratch:
        run(
            programs / "pip",
            "wheel",
            "--no-deps",
            "--no-build-isolation",
            f"--wheel-dir={scratch}",
            ROOT / "bindings" / "python",
            env=variables,
        )
        run(programs / "auditwheel", "repair", f"--wheel-dir={OUTPUT}", *Path(scratch).glob("*.whl"), env={"PATH": f"{programs}:/usr/bin"})
    if not any(OUTPUT.glob(f"pyralog-{VERSION}-*{POLICY}_{target.cpu}*.whl")):
        sys.exit(f"package: the wheel for {target.arch} needs a newer C library than {POLICY}; see auditwheel show")
