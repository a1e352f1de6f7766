# SPDX-License-Identifier: Apache-2.0
"""Build the packages of a release in build/dist, with their checksums. docs/guides/install.md describes them.

The archive, the image and the wheel contain the same static program. Its libraries are compiled once, in build/static. Delete that
directory to get Debian's latest security fixes.
"""

import argparse
import hashlib
import shutil
import sys
import time

import build
from release import archive, chart, image, wheel
from release.target import OUTPUT, ROOT, TARGETS, VERSION, run

STATIC_KINDS = {"archive": archive.pack, "image": image.pack, "wheel": wheel.pack}
KINDS = [*STATIC_KINDS, "chart", "deb"]


def pack_debian():
    run(ROOT / "tools" / "package_debian.sh")
    for old in OUTPUT.glob("*.deb"):
        old.unlink()
    for package in (ROOT / "build" / "deb").glob("*.deb"):
        shutil.copy(package, OUTPUT)


def remove_other_versions():
    for path in OUTPUT.glob("pyralog-*"):
        if not path.name.startswith(f"pyralog-{VERSION}-"):
            path.unlink()


def write_checksums():
    files = sorted(path for path in OUTPUT.iterdir() if path.name != "SHA256SUMS")
    (OUTPUT / "SHA256SUMS").write_text("".join(f"{hashlib.sha256(path.read_bytes()).hexdigest()}  {path.name}\n" for path in files))
    for path in files:
        print(f"{path.stat().st_size / 1e6:6.2f} MB  {path.relative_to(ROOT)}")


def pack(kinds, targets):
    start = time.monotonic()

    def report(step):
        print("[{}:{:02}] {}".format(*divmod(round(time.monotonic() - start), 60), step), flush=True)

    OUTPUT.mkdir(parents=True, exist_ok=True)
    for target in targets if kinds & STATIC_KINDS.keys() else []:
        archive.prepare(target, lambda step, arch=target.arch: report(f"{arch}: {step}"))
        for kind in sorted(kinds & STATIC_KINDS.keys()):
            report(f"{target.arch}: packing the {kind}")
            STATIC_KINDS[kind](target)
    if "chart" in kinds:
        report("packing the Helm chart")
        chart.pack()
    if "deb" in kinds:
        report("building the Debian packages")
        pack_debian()
    remove_other_versions()
    write_checksums()


def main():
    parser = argparse.ArgumentParser(prog="tools/package.sh", description=__doc__)
    parser.add_argument("kinds", nargs="*", metavar="KIND", help=f"{', '.join(KINDS)} (default: all)")
    parser.add_argument(
        "--arch",
        choices=TARGETS,
        action="append",
        help="build only for this architecture (default: both); the Debian packages are for this machine",
    )
    options = parser.parse_args()
    if unknown := set(options.kinds) - set(KINDS):
        parser.error(f"unknown kind {unknown.pop()}; choose from {', '.join(KINDS)}")
    kinds = set(options.kinds or KINDS)
    if "wheel" in kinds and build.IS_PYTHON_TOO_OLD:
        if options.kinds:
            sys.exit(f"package: cannot build the wheel: {build.PYTHON_TOO_OLD}")
        print(f"package: leaving out the wheel: {build.PYTHON_TOO_OLD}")
        kinds.remove("wheel")
    try:
        pack(kinds, [TARGETS[arch] for arch in options.arch or TARGETS])
    except build.Unavailable as reason:
        sys.exit(f"package: {reason}")


if __name__ == "__main__":
    main()
