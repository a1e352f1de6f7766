# SPDX-License-Identifier: Apache-2.0
"""Build the container image from packaging/Dockerfile with buildah, which needs no daemon."""
import shutil
import tempfile

from .target import OUTPUT, ROOT, VERSION, run, source_time

# The node may write to these. Compose files for Apache's image keep their data in the last two.
DATA_DIRECTORIES = ["var/lib/pyralog", "var/lib/kafka/data", "tmp"]


def write_context(target):
    """Collect the files that the Dockerfile copies. They come in two trees, for two owners."""
    context = target.directory / "image"
    shutil.rmtree(context, ignore_errors=True)
    root = context / "root"
    for directory in ("usr/bin", "etc/pyralog", "etc/ssl/certs"):
        (root / directory).mkdir(parents=True)
    for directory in DATA_DIRECTORIES:
        (context / "data" / directory).mkdir(parents=True)
    (context / "data" / "tmp").chmod(0o1777)  # A tmpfs that is mounted here takes this mode, but belongs to root.
    shutil.copy(target.tree / "pyralog", root / "usr/bin")
    shutil.copytree(target.tree, root / "usr/share/doc/pyralog", ignore=shutil.ignore_patterns("pyralog*"))
    shutil.copy(ROOT / "packaging" / "image.json", root / "etc/pyralog/node.json")
    authorities = sorted(target.sysroot.glob("usr/share/ca-certificates/mozilla/*.crt"))
    (root / "etc/ssl/certs/ca-certificates.crt").write_text("".join(path.read_text() for path in authorities))


def pack(target):
    write_context(target)
    name = f"localhost/pyralog:{VERSION}"
    with tempfile.TemporaryDirectory(dir=target.directory) as scratch:
        buildah = ["buildah", "--storage-driver=vfs", f"--root={scratch}/root", f"--runroot={scratch}/run"]
        # Only Docker's variant of the image format has a field for the health check. Every container engine reads it.
        run(*buildah, "build", "--format=docker", "--isolation=chroot", f"--platform=linux/{target.arch}", f"--timestamp={source_time()}",
            f"--build-arg=TARGETARCH={target.arch}", f"--label=org.opencontainers.image.version={VERSION}", f"--tag={name}",
            f"--file={ROOT}/packaging/Dockerfile", target.directory.parent)
        # The file is not compressed, because the Podman of Debian 12 could not load it then.
        output = OUTPUT / f"pyralog-{VERSION}-image-{target.arch}.tar"
        output.unlink(missing_ok=True)
        run(*buildah, "push", name, f"docker-archive:{output}:{name}")
