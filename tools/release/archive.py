# SPDX-License-Identifier: Apache-2.0
"""Build the static programs, and pack them with their licenses into an archive."""

import gzip
import json
import shutil
import tarfile
from pathlib import Path

from . import libraries
from .target import OUTPUT, ROOT, VERSION, run, source_time

PROGRAMS = ["pyralog", "pyralog-load"]
LIBRARY = "src/lib/libpyralog.a"
# Debian's copyright files refer to these texts.
COMMON_LICENSES = ["GPL-3", "LGPL-2.1", "MPL-2.0", "BSD"]
NOTICE = """Pyralog is licensed under Apache-2.0; see ../LICENSE. Its programs contain the libraries below, and the container image also
contains ca-certificates. This directory has the copyright notices of each, and ../components.json lists them for scanners.

All are Debian 13's versions. `apt-get source NAME=VERSION` or https://snapshot.debian.org provides their source code. To link
the programs with a modified library, as the LGPL allows, run tools/package.sh in Pyralog's source code.

"""


def cross_file(target):
    """Write and return the machine file for Meson. Even the native architecture uses only the libraries in its sysroot."""
    tools = "".join(f"{name} = '{target.triplet}-{name}'\n" for name in ("ar", "nm", "objcopy", "strip"))
    path = target.directory / "machine.ini"
    path.write_text(f"""[binaries]
c = {target.compiler!r}
cpp = {target.cpp_compiler!r}
pkgconfig = 'pkg-config'
{tools}
[host_machine]
system = 'linux'
cpu_family = '{target.cpu}'
cpu = '{target.cpu}'
endian = 'little'

[properties]
needs_exe_wrapper = true
sys_root = '{target.sysroot}'
pkg_config_libdir = '{target.libdir}/pkgconfig'
""")
    return path


def compile_programs(target):
    if not (target.build / "build.ninja").exists():
        features = [f"-D{name}=enabled" for name in ("zstd", "snappy", "sqlite", "rdkafka", "protobuf")]
        # Snappy is written in C++, and its static library does not say so.
        run(
            "meson",
            "setup",
            "--cross-file",
            cross_file(target),
            "-Dstatic=true",
            "-Dprefer_static=true",
            "-Dtests=disabled",
            *features,
            "-Dc_link_args=-lstdc++",
            f"-Ddygraphs={target.sysroot}/usr/share/javascript/dygraphs/dygraph.min.js",
            target.build,
            ROOT,
        )
    run("ninja", "-C", target.build, LIBRARY, *(f"src/cli/{name}" for name in PROGRAMS))


def bill_of_materials(components):
    """Return the list of @components in the CycloneDX format, which vulnerability scanners read."""
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {
            "component": {"type": "application", "name": "pyralog", "version": VERSION, "licenses": [{"expression": "Apache-2.0"}]}
        },
        "components": [
            {
                "type": "library",
                "name": row["name"],
                "version": row["version"],
                "licenses": [{"expression": row["license"]}],
                "purl": f"pkg:deb/debian/{row['name']}@{row['version']}?arch=source",
            }
            for row in components
        ],
    }


def write_licenses(components, tree):
    directory = tree / "licenses"
    directory.mkdir()
    for row in components:
        shutil.copy(row["copyright"], directory / f"{row['name']}.txt")
    for name in COMMON_LICENSES:
        shutil.copy(Path("/usr/share/common-licenses", name), directory / f"{name}.txt")
    (directory / "README.txt").write_text(
        NOTICE + "".join(f"{row['name']:16} {row['version']:26} {row['license']}\n" for row in components)
    )
    (tree / "components.json").write_text(json.dumps(bill_of_materials(components), indent=2) + "\n")
    shutil.copy(ROOT / "LICENSE", tree)


def prepare(target, report):
    """Build the files of the archive in target.tree. The image and the wheel are made from them too."""
    components = sorted(libraries.provide(target, report), key=lambda row: row["name"])
    report("compiling Pyralog")
    compile_programs(target)
    shutil.rmtree(target.tree, ignore_errors=True)
    target.tree.mkdir()
    for name in PROGRAMS:  # The function names stay, for profiles.
        run(f"{target.triplet}-strip", "--strip-debug", "-o", target.tree / name, target.build / "src" / "cli" / name)
    write_licenses(components, target.tree)
    shutil.copy(ROOT / "packaging" / "README.txt", target.tree)
    shutil.copy(target.tree / "components.json", OUTPUT / f"pyralog-{VERSION}-components.json")


def normalize(member):
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    member.mtime = source_time()
    member.mode = 0o755 if member.mode & 0o100 else 0o644
    return member


def write_tar(path, directory, name):
    """Write the compressed archive @path, in which @directory is called @name."""
    with gzip.GzipFile(path, "wb", mtime=0) as file, tarfile.open(fileobj=file, mode="w") as archive:
        archive.add(directory, name, filter=normalize)


def pack(target):
    name = f"pyralog-{VERSION}-linux-{target.arch}"
    write_tar(OUTPUT / f"{name}.tar.gz", target.tree, name)
