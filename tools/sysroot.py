#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Download Debian's libraries for another architecture into build/sysroot/ARCH.

    tools/sysroot.py ARCH...        arm64, s390x, or another Debian architecture name

apt runs with its own package lists and database under build/sysroot, so it needs no privileges and
does not change the system. The packages are unpacked, not installed. ARCH.ini, next to the
directory, passes its path to the cross files in tools/meson/. An existing sysroot is reused.
"""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import build

KEYRING = "/usr/share/keyrings/debian-archive-keyring.gpg"
FALLBACK = f"deb [signed-by={KEYRING}] http://deb.debian.org/debian bookworm main\n"


def write_sources(directory, etc=Path("/etc/apt")):
    """Copy the system's Debian apt sources into @directory, for all architectures and for source packages."""
    directory.mkdir(parents=True)
    for path in [etc / "sources.list", *sorted(etc.glob("sources.list.d/*"))]:
        if path.suffix not in (".list", ".sources") or not path.is_file():
            continue
        text = path.read_text(errors="replace")
        if re.search(r"^(URIs:|deb\s).*/debian", text, re.M):
            text = re.sub(r"^Architectures:.*\n|\barch=[\w,-]+", "", text, flags=re.M)
            (directory / path.name).write_text(text)
    if not any(directory.iterdir()):
        (directory / "debian.list").write_text(FALLBACK)
    for path in list(directory.iterdir()):
        text = re.sub(r"^Types:.*", "Types: deb deb-src", path.read_text(), flags=re.M)
        path.write_text(re.sub(r"^deb(\s.*)", r"deb\1\ndeb-src\1", re.sub(r"^deb-src.*\n", "", text, flags=re.M), flags=re.M))


def write_release_sources(directory, release):
    """Write the apt sources of Debian's @release, such as trixie, and of its security fixes into @directory."""
    directory.mkdir(parents=True)
    suites = [("debian", release), ("debian", f"{release}-updates"), ("debian-security", f"{release}-security")]
    (directory / "debian.list").write_text(
        "".join(
            f"{kind} [signed-by={KEYRING}] http://deb.debian.org/{archive} {suite} main\n"
            for archive, suite in suites
            for kind in ("deb", "deb-src")
        )
    )


def make_relative(root):
    """Rewrite the absolute symbolic links under @root to point inside @root."""
    for directory, _, names in os.walk(root):
        for name in names:
            link = Path(directory) / name
            if link.is_symlink() and os.readlink(link).startswith("/"):
                target = root / os.readlink(link).lstrip("/")
                link.unlink()
                link.symlink_to(os.path.relpath(target, directory))


def configure_apt(arch, directory, release=None):
    """Download the lists of Debian's packages for @arch and of their sources into @directory. Return the apt-get command for them.

    The packages are those of Debian's @release, and by default those of this system's release.
    """
    for name in ("lists/partial", "cache/archives/partial"):
        (directory / name).mkdir(parents=True)
    (directory / "status").touch()
    if release:
        write_release_sources(directory / "sources", release)
    else:
        write_sources(directory / "sources")
    # Use a configuration file, because the paths may contain spaces.
    (directory / "apt.conf").write_text(
        "".join(
            f'{name} "{value}";\n'
            for name, value in {
                "APT::Architecture": arch,
                "APT::Architectures": arch,
                "APT::Sandbox::User": "",
                "Acquire::Languages": "none",
                "Acquire::Retries": 3,
                "Dir::State": directory,
                "Dir::State::Lists": directory / "lists",
                "Dir::State::status": directory / "status",
                "Dir::Cache": directory / "cache",
                "Dir::Etc::SourceList": "/dev/null",
                "Dir::Etc::SourceParts": directory / "sources",
            }.items()
        )
    )
    apt = ["apt-get", "-c", directory / "apt.conf", "-q"]
    # By default, apt only warns if a source is unreachable, and the packages would lack their security fixes.
    build.prepare(*apt, "update", "--error-on=any")
    return apt


def unpack(apt, packages, directory, root):
    """Unpack @packages and their dependencies into @root, and return their files. @apt is from configure_apt() for @directory."""
    build.prepare(*apt, "install", "-y", "--download-only", "--no-install-recommends", *packages)
    files = sorted((directory / "cache/archives").glob("*.deb"))
    for file in files:
        build.prepare("dpkg-deb", "-x", file, root)
    make_relative(root)
    return files


def library_packages():
    """Return the development packages that a native build of the tests uses."""
    packages = subprocess.check_output(["bash", build.ROOT / "tools" / "setup.sh", "--list", "test"], text=True).split()
    return [name for name in packages if "lib" in name and name.endswith("-dev")]


def make(arch):
    """Return the path of the sysroot for @arch, downloading it first if necessary."""
    sysroot_path = build.sysroot_of(arch)
    cross_file = sysroot_path.with_suffix(".ini")
    if cross_file.exists():
        return sysroot_path
    scratch = sysroot_path.with_suffix(".part")
    shutil.rmtree(scratch, ignore_errors=True)
    shutil.rmtree(sysroot_path, ignore_errors=True)
    # Clang links with the runtime of Debian's GCC, whose package has no name without a version.
    runtime = "libgcc-{}-dev".format(subprocess.check_output(["/usr/bin/gcc", "-dumpversion"], text=True).strip())
    unpack(configure_apt(arch, scratch), [*library_packages(), runtime], scratch, sysroot_path)
    shutil.rmtree(scratch)
    # Written last: its presence marks the sysroot as complete.
    cross_file.write_text(f"[constants]\nsysroot = '{sysroot_path}'\n")
    return sysroot_path


def main(archs):
    if not archs:
        sys.exit("usage: tools/sysroot.py ARCH...")
    for arch in archs:
        try:
            print(make(arch))
        except build.Unavailable as reason:
            sys.exit(f"sysroot: {arch}: {reason}")


if __name__ == "__main__":
    main(sys.argv[1:])
