# SPDX-License-Identifier: Apache-2.0
"""Build the extension module pyralog._native from the clone that contains this file.

The declarations come from the C headers, and libpyralog is linked statically. The struct layouts in
the module therefore always match its library, also after the clone is updated or deleted.

The library is compiled in build/python. To link an existing one instead, set PYRALOG_BUILD to the
absolute path of its meson build directory. tools/package.sh also sets PYRALOG_BUNDLE to a directory
with the static server program and its licenses, which then become part of the wheel.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import cffi
from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

ROOT = Path(__file__).resolve().parent.parent.parent
INCLUDE = ROOT / "include"
HERE = Path(__file__).resolve().parent
WORK = ROOT / "build" / "python-package"
SOURCE = (
    "".join(f"#include <pyralog/{name}.h>\n" for name in ("arrow", "client", "consumer", "kv", "log", "producer")) + "#include <page.h>\n"
)
CALLBACK = 'extern "Python" void on_delivered(void *, const struct pyr_receipt *, const struct pyr_error *);'  # See aio.py.
MACROS = ("PYR_READ_FIRST", "PYR_READ_END", "PYR_PARTITION_ANY", "PYR_PARTITION_ALL", "PYR_OFF", "PYR_KV_KEEP_TTL")


def run(*command, stdin=""):
    """Return the output of @command, or exit with an explanation."""
    # pip's isolated environment would hide the system's Python packages from meson.
    env = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    try:
        return subprocess.run(command, input=stdin, env=env, text=True, capture_output=True, check=True).stdout
    except subprocess.CalledProcessError as error:
        reason = "\n".join((error.stdout + error.stderr).splitlines()[-30:])
    except OSError as error:
        reason = str(error)
    sys.exit(
        f"{reason}\npyralog: `{shlex.join(map(str, command))}` failed. "
        f"To install the compiler and the libraries that Pyralog needs, run: {ROOT}/tools/setup.sh run"
    )


def build_library():
    """Return the linker arguments for libpyralog.a, after building it if necessary."""
    build = Path(os.environ.get("PYRALOG_BUILD") or ROOT / "build" / "python")
    archive = build / "src" / "lib" / "libpyralog.a"
    if not os.environ.get("PYRALOG_BUILD"):
        if not (build / "build.ninja").exists():
            compiler = run("bash", ROOT / "tools" / "compiler.sh").strip()
            run("env", f"CC={compiler}", "meson", "setup", "-Dtests=disabled", build, ROOT)
        run("ninja", "-C", build, "src/lib/libpyralog.a")
    if not archive.exists():
        sys.exit(f"pyralog: {archive} does not exist. Build it, or unset PYRALOG_BUILD to have it built.")
    libraries = shlex.split(
        run("pkg-config", "--static", "--libs-only-l", "--libs-only-other", "--with-path", build / "meson-private", "pyralog")
    )
    if os.environ.get("PYRALOG_BUNDLE"):
        libraries.append("-lstdc++")  # For Snappy, whose static library does not name it.
    return [str(archive), "-Wl,--exclude-libs,ALL", *(word for word in libraries if word != "-lpyralog")]


def read_declarations():
    """Return the preprocessed text of Pyralog's headers, without that of the system's headers."""
    lines, is_ours = [], False
    for line in run("cc", "-E", "-D__attribute__(x)=", "-D__extension__=", f"-I{INCLUDE}", f"-I{HERE}", "-", stdin=SOURCE).splitlines():
        if marker := re.match(r'# \d+ "(.*)"', line):
            is_ours = Path(marker[1]).parent in (INCLUDE / "pyralog", HERE)
        elif is_ours:
            lines.append(line.replace("[[__nodiscard__]]", ""))
    return "\n".join([*lines, CALLBACK] + [f"static const int64_t {name};" for name in MACROS])


def bundled_files():
    """Return the files that are installed next to Python's own, by their directory."""
    if not os.environ.get("PYRALOG_BUNDLE"):
        return []
    bundle = Path(os.path.relpath(os.environ["PYRALOG_BUNDLE"]))
    return [
        ("bin", [str(bundle / "pyralog")]),
        ("share/doc/pyralog", [str(bundle / "LICENSE"), str(bundle / "components.json")]),
        ("share/doc/pyralog/licenses", sorted(map(str, bundle.glob("licenses/*")))),
    ]


class BuildExtension(build_ext):
    def get_ext_filename(self, fullname):
        # The default suffix names the architecture of this Python, which is the wrong one in a cross build.
        return str(Path(*fullname.split("."))) + ".abi3.so"

    def build_extension(self, extension):
        if not Path(sysconfig.get_path("include"), "Python.h").exists():
            sys.exit("pyralog: Python's C headers are missing. Install the development files of this Python.")
        extension.extra_link_args = [*build_library(), "-Wl,-z,relro,-z,now"]
        ffi = cffi.FFI()
        ffi.cdef(read_declarations())
        ffi.set_source(extension.name, SOURCE)
        extension.sources = [str(WORK / "native.c"), "page.c"]
        ffi.emit_c_code(extension.sources[0])
        super().build_extension(extension)


if not (INCLUDE / "pyralog.h").exists():
    sys.exit(
        f"pyralog: {INCLUDE}/pyralog.h does not exist. This package must be built inside a clone of "
        "Pyralog: run `pip install ./bindings/python` there."
    )
WORK.mkdir(parents=True, exist_ok=True)
shutil.rmtree(WORK / "build", ignore_errors=True)  # It may have files for another architecture.
setup(
    version=re.search(r"\bversion: '(.*?)'", (ROOT / "meson.build").read_text())[1],
    ext_modules=[
        Extension("pyralog._native", [], include_dirs=[str(INCLUDE), str(HERE)], extra_compile_args=["-O1", "-g0"], py_limited_api=True)
    ],
    data_files=bundled_files(),
    cmdclass={"build_ext": BuildExtension},
    options={
        "build": {"build_base": str(WORK / "build"), "force": True},
        "egg_info": {"egg_base": str(WORK)},
        "bdist_wheel": {"py_limited_api": "cp315"},
    },
)
