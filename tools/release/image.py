# SPDX-License-Identifier: Apache-2.0
"""Build the container images from packaging/Dockerfile and packaging/kafka/Dockerfile with buildah, which needs no daemon."""

import shutil
import tempfile
from pathlib import Path

import sysroot
from .libraries import RELEASE
from .target import OUTPUT, ROOT, VERSION, run, source_time

# The node may write to these. Compose files for Apache's image keep their data in the last two.
DATA_DIRECTORIES = ["var/lib/pyralog", "var/lib/kafka/data", "tmp"]
SHELL_PACKAGES = ["bash-static", "busybox-static"]
BUSYBOX_COMMANDS = "awk basename cat chmod cp cut date dirname env grep head hostname id ls mkdir mv netstat ps rm sed seq sleep sort tail tee test timeout touch tr true wc wget xargs"
KAFKA_TOOLS = ["kafka-broker-api-versions", "kafka-cluster", "kafka-metadata-quorum", "kafka-topics"]
# Each script of packaging/kafka, and its paths in the images of Apache and Confluent.
SCRIPTS = {
    "run": ["etc/kafka/docker/run", "etc/confluent/docker/run", "etc/confluent/docker/launch"],
    "nc": ["bin/nc"],
    "kafka-tool": [*(f"opt/kafka/bin/{name}.sh" for name in KAFKA_TOOLS), *(f"usr/bin/{name}" for name in [*KAFKA_TOOLS, "cub"])],
}
# Testcontainers runs these before the start script. Pyralog needs none of them.
EMPTY_SCRIPTS = ["etc/confluent/docker/bash-config", "etc/confluent/docker/configure", "usr/bin/zookeeper-server-start"]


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


def provide_shell(target):
    """Return a directory with the unpacked SHELL_PACKAGES, which are downloaded once."""
    directory = target.directory / "shell"
    if not directory.exists():
        with tempfile.TemporaryDirectory(dir=target.directory) as name:
            scratch = Path(name)
            files = sysroot.unpack(sysroot.configure_apt(target.arch, scratch, RELEASE), SHELL_PACKAGES, scratch, scratch / "root")
            (scratch / "root" / "versions").write_text(
                "".join(
                    run("dpkg-deb", "--show", "--showformat=${source:Package} ${source:Version}\\n", file)
                    for file in files
                    if file.name.split("_")[0] in SHELL_PACKAGES
                )
            )
            (scratch / "root").rename(directory)
    return directory


def write_kafka_context(target):
    """Collect the files that packaging/kafka/Dockerfile adds."""
    root, shell = target.directory / "image" / "kafka", provide_shell(target)

    def install(path, content):
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_bytes(content)
        (root / path).chmod(0o755)

    install("bin/bash", (shell / "usr/bin/bash-static").read_bytes())
    install("bin/busybox", (shell / "usr/bin/busybox").read_bytes())
    (root / "bin/sh").symlink_to("bash")  # Health checks use its /dev/tcp.
    for name in BUSYBOX_COMMANDS.split():
        (root / "bin" / name).symlink_to("busybox")
    for script, paths in SCRIPTS.items():
        for path in paths:
            install(path, (ROOT / "packaging" / "kafka" / script).read_bytes())
    for path in EMPTY_SCRIPTS:
        install(path, b"#!/bin/sh\n")
    licenses = root / "usr/share/doc/shell"
    licenses.mkdir(parents=True)
    for name in SHELL_PACKAGES:
        shutil.copy(shell / "usr/share/doc" / name / "copyright", licenses / f"{name}.txt")
    for name in ("GPL-2", "GPL-3"):
        shutil.copy(Path("/usr/share/common-licenses", name), licenses / f"{name}.txt")
    (licenses / "README.txt").write_text(
        "These programs are Debian 13's. `apt-get source NAME=VERSION` or https://snapshot.debian.org provides their source code.\n\n"
        + (shell / "versions").read_text()
    )


def pack(target):
    write_context(target)
    write_kafka_context(target)
    base = f"localhost/pyralog:{VERSION}"
    with tempfile.TemporaryDirectory(dir=target.directory) as scratch:
        buildah = ["buildah", "--storage-driver=vfs", f"--root={scratch}/root", f"--runroot={scratch}/run"]
        for suffix, file, arguments in (
            ("", "Dockerfile", []),
            ("-kafka", "kafka/Dockerfile", [f"--build-arg=BASE={base}", "--pull-never"]),
        ):
            name = base + suffix
            # Only Docker's variant of the image format has a field for the health check. Every container engine reads it.
            run(
                *buildah,
                "build",
                "--format=docker",
                "--isolation=chroot",
                f"--platform=linux/{target.arch}",
                f"--timestamp={source_time()}",
                f"--build-arg=TARGETARCH={target.arch}",
                *arguments,
                f"--label=org.opencontainers.image.version={VERSION}",
                f"--tag={name}",
                f"--ignorefile={ROOT}/packaging/Dockerfile.dockerignore",
                f"--file={ROOT}/packaging/{file}",
                target.directory.parent,
            )
            # The file is not compressed, because the Podman of Debian 12 could not load it then.
            output = OUTPUT / f"pyralog-{VERSION}-image{suffix}-{target.arch}.tar"
            output.unlink(missing_ok=True)
            run(*buildah, "push", name, f"docker-archive:{output}:{name}")
