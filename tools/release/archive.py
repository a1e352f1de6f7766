# SPDX-License-Identifier: Apache-2.0
"""Build the static programs, and pack them with their licenses into an archive."""

import gzip
import json
import platform
import shutil
import tarfile
from pathlib import Path

from . import libraries, training
from .target import OUTPUT, ROOT, TARGETS, VERSION, WORK, run, source_time

PROGRAMS = ["pyralog", "pyralog-load"]
PROGRAM_TARGETS = [f"src/cli/{name}" for name in PROGRAMS]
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


def compile_in(directory, target, names, flags=()):
    """Build the Meson targets @names in @directory. A new directory gets @flags for compiling and linking."""
    if not (directory / "build.ninja").exists():
        features = [f"-D{name}=enabled" for name in ("zstd", "snappy", "sqlite", "rdkafka", "protobuf")]
        # Snappy is written in C++, and its static library does not say so.
        link_flags = [*flags, "-fuse-ld=lld"] if flags else []
        run(
            "meson",
            "setup",
            "--cross-file",
            cross_file(target),
            "-Dstatic=true",
            "-Dprefer_static=true",
            "-Dtests=disabled",
            *features,
            f"-Dc_args={list(flags)!r}",
            f"-Dc_link_args={[*link_flags, '-lstdc++']!r}",
            f"-Dcpp_link_args={link_flags!r}",
            f"-Ddygraphs={target.sysroot}/usr/share/javascript/dygraphs/dygraph.min.js",
            directory,
            ROOT,
        )
    run("ninja", "-C", directory, *names)


def provide_profile(report):
    """Return the profile of this commit, which serves all architectures. Train on this machine unless that is done."""
    profile = WORK / f"{source_time()}.profdata"
    if not profile.exists():
        host = next(target for target in TARGETS.values() if target.cpu == platform.machine())
        libraries.provide(host, report)
        report("compiling Pyralog for training")
        compile_in(host.directory / "training", host, PROGRAM_TARGETS, ["-fprofile-generate"])
        report("training")
        training.train(host.directory / "training", profile)
    return profile


def compile_programs(target, profile):
    """Build the programs with @profile and link-time optimization, and return their directory."""
    directory = target.directory / f"programs-{profile.stem}"
    for other in set(target.directory.glob("programs-*")) - {directory}:
        shutil.rmtree(other)
    # Functions that differ between the architectures have no usable counts, and the compiler would warn of each.
    compile_in(directory, target, PROGRAM_TARGETS, [f"-fprofile-use={profile}", "-Wno-backend-plugin", "-flto=thin"])
    return directory / "src" / "cli"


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
    profile = provide_profile(report)
    report("compiling Pyralog")
    programs = compile_programs(target, profile)
    shutil.rmtree(target.tree, ignore_errors=True)
    target.tree.mkdir()
    for name in PROGRAMS:  # The function names stay, for profiles.
        run(f"{target.triplet}-strip", "--strip-debug", "-o", target.tree / name, programs / name)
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
