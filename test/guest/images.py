# SPDX-License-Identifier: Apache-2.0
"""Installs a minimal Debian release, with its own kernel and systemd, in a disk image."""

import hashlib
import shutil
from pathlib import Path

from chroot import interop, run

KERNELS = {"bullseye": "5.10", "bookworm": "6.1", "trixie": "6.12"}
MIRROR = "http://deb.debian.org/debian"
PACKAGES = ["linux-image-amd64", "initramfs-tools", "systemd-sysv", "dbus", "iproute2", "procps", "sudo", "curl"]
CONTAINER_PACKAGES = ["docker.io", "docker-cli", "docker-compose", "apparmor", "containernetworking-plugins", "e2fsprogs"]

# The agent reads the name of a script from each line of the second serial port. See Guest.start.
AGENT = """#!/bin/bash
exec </dev/ttyS1
touch /share/jobs/ready
while read -r name; do
    job=/share/jobs/$name
    (bash -eo pipefail "$job" </dev/null >"$job.output" 2>&1; echo $? >"$job.status") &
done
"""
AGENT_UNIT = """[Service]
ExecStartPre=mount -t 9p -o trans=virtio,msize=512000,X-mount.mkdir share /share
ExecStart=bash /usr/local/bin/agent
Environment=HOME=/root
OOMPolicy=continue
[Install]
WantedBy=multi-user.target
"""
FILES = {
    "usr/local/bin/agent": AGENT,
    "etc/systemd/system/agent.service": AGENT_UNIT,
    "etc/hosts": "127.0.0.1 localhost guest\n::1 localhost\n",
    # An emulator takes long to unpack the drivers for all hardware.
    "etc/initramfs-tools/conf.d/guest": "MODULES=list\nRESUME=none\n",
    "usr/share/initramfs-tools/modules.d/guest": "virtio_pci\nvirtio_blk\ncrc32c_generic\next4\n9pnet_virtio\n9p\n",
}
# Only the agent starts at boot. Each test starts the services that it needs.
CONFIGURE = """
useradd --create-home user
echo guest >/etc/hostname
: >/etc/resolv.conf
rm -f /etc/systemd/system/*.wants/docker.* /etc/systemd/system/multi-user.target.wants/*
rm -f /etc/systemd/system/timers.target.wants/*
systemctl mask getty.target ldconfig.service
systemctl enable agent
"""


def install(release, packages, directory):
    root, files = directory / "root", directory / "files"
    for name, text in FILES.items():
        (files / name).parent.mkdir(parents=True, exist_ok=True)
        (files / name).write_text(text)
    # In a mount namespace, an interrupted installation leaves nothing mounted.
    run(
        "unshare",
        "--mount",
        "mmdebstrap",
        "--variant=minbase",
        "--architectures=amd64",
        f"--include={','.join(packages)}",
        '--essential-hook=cp -r files/. "$1"',
        release,
        root,
        MIRROR,
        cwd=directory,
    )
    run("chroot", root, "sh", "-ec", CONFIGURE)
    for name in ("vmlinuz", "initrd.img", "var/lib/dpkg/status"):
        shutil.copy(root / name, directory / Path(name).name)
    run(
        "mke2fs", "-q", "-t", "ext4", "-O", "^orphan_file", "-E", "assume_storage_prezeroed=1", "-d", root, directory / "disk.img", "32G"
    )  # Linux 5.10 does not know the feature orphan_file.
    shutil.rmtree(root)
    shutil.rmtree(files)


def provide(release):
    """Return a cached directory with disk.img, vmlinuz and initrd.img of @release, and dpkg's status file."""
    packages = list(PACKAGES)
    if release != "bullseye":
        packages.append("kcat")
    if release == "trixie":
        packages += CONTAINER_PACKAGES
    digest = hashlib.sha256(repr([packages, FILES, CONFIGURE]).encode()).hexdigest()
    return interop.cached(f"guest-{release}-{digest[:8]}", lambda directory: install(release, packages, directory))
