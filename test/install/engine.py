# SPDX-License-Identifier: Apache-2.0
"""Runs the container image with runc, in networks of namespaces. It stands in for a container engine.

Every container is as restricted as a careful operator would make it: it has a read-only root, no capabilities, 128 MiB of memory, and no
io_uring. A hosts file stands in for DNS, and relay.py for published ports.
"""

import json
import os
import subprocess
import sys
import tarfile
import unittest

from chroot import NATIVE_ARCH, Network, Server, released, run
from shared import ROOT, Case

MEMORY_BYTES = 128 << 20
SYSTEM_MOUNTS = [
    {"destination": "/proc", "type": "proc", "source": "proc"},
    {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["mode=755"]},
    {"destination": "/sys", "type": "sysfs", "source": "sysfs", "options": ["ro"]},
    {"destination": "/sys/fs/cgroup", "type": "cgroup", "source": "cgroup", "options": ["ro"]},
]
WITHOUT_IO_URING = {
    "defaultAction": "SCMP_ACT_ALLOW",
    "syscalls": [{"names": ["io_uring_setup", "io_uring_enter", "io_uring_register"], "action": "SCMP_ACT_ERRNO"}],
}


def unpack_image(directory, arch=NATIVE_ARCH):
    """Unpack the files of the image into @directory, and return its configuration."""
    with tarfile.open(released("image", f"pyralog-*-image-{arch}.tar", arch)) as archive:
        (manifest,) = json.load(archive.extractfile("manifest.json"))
        for name in manifest["Layers"]:
            with tarfile.open(fileobj=archive.extractfile(name)) as layer:
                layer.extraction_filter = lambda member, _: member  # Since Python 3.14, the default drops modes and owners.
                layer.extractall(directory, numeric_owner=True)
        return json.load(archive.extractfile(manifest["Config"])) | {"tags": manifest["RepoTags"]}


class EngineCase(Case):
    """A test with a bridge network, on which it can run containers."""

    def setUp(self):
        if os.geteuid() != 0:
            raise unittest.SkipTest("runc needs root")
        super().setUp()
        self.root = self.directory / "root"
        description = unpack_image(self.root)
        self.image, self.tags = description["config"], description["tags"]
        self.host = Network(self.addCleanup)
        self.host.ip("link add name br0 type bridge", "address add 10.0.0.1/24 dev br0", "link set br0 up")
        self.hosts, self.addresses, self.servers, self.ids = self.directory / "hosts", {}, {}, {}
        self.hosts.touch(0o644)
        self.runc = ["runc", f"--root={self.directory}/runc"]
        self.launch_count = 0

    def volume(self, name):
        """Return the directory of the volume @name, which belongs to the image's user."""
        volume = self.directory / "volumes" / name
        volume.mkdir(parents=True, exist_ok=True)
        os.chown(volume, *map(int, self.image["User"].split(":")))
        return volume

    def connect(self, name):
        """Return a new network namespace on the bridge, at a new IP address. Its @name resolves only from now on."""
        network, number = Network(self.addCleanup), 1 + self.launch_count
        self.host.ip(
            f"link add name veth{number} type veth peer name eth0 netns {network.holder.pid}", f"link set veth{number} master br0 up"
        )
        network.ip(f"address add 10.0.0.{number}/24 dev eth0", "link set eth0 up")
        self.addresses[name] = f"10.0.0.{number}"
        self.hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{address} {host}\n" for host, address in self.addresses.items()))
        return network

    def launch(self, name, arguments=None, environment=None, mounts=None):
        """Start the container @name. @mounts is {path in the container: directory}. Its data is in the volume of the same name."""
        self.launch_count += 1
        self.ids[name] = f"pyralog-{os.getpid()}-{self.launch_count}"
        uid, gid = map(int, self.image["User"].split(":"))
        mounts = {**dict.fromkeys(self.image["Volumes"], self.volume(name)), "/etc/hosts": self.hosts, **(mounts or {})}
        namespaces = [
            {"type": "pid"},
            {"type": "mount"},
            {"type": "ipc"},
            {"type": "network", "path": f"/proc/{self.connect(name).holder.pid}/ns/net"},
        ]
        bundle = self.directory / self.ids[name]
        bundle.mkdir()
        (bundle / "config.json").write_text(
            json.dumps(
                {
                    "ociVersion": "1.0.2",
                    "root": {"path": str(self.root), "readonly": True},
                    "process": {
                        "user": {"uid": uid, "gid": gid},
                        "cwd": self.image["WorkingDir"],
                        "noNewPrivileges": True,
                        "capabilities": {},
                        "args": self.image["Entrypoint"] + (arguments or self.image["Cmd"]),
                        "env": self.image["Env"] + [f"{key}={value}" for key, value in (environment or {}).items()],
                    },
                    "mounts": SYSTEM_MOUNTS
                    + [{"destination": target, "source": str(source), "options": ["bind"]} for target, source in mounts.items()],
                    "linux": {"namespaces": namespaces, "seccomp": WITHOUT_IO_URING, "resources": {"memory": {"limit": MEMORY_BYTES}}},
                }
            )
        )
        self.servers[name] = Server(self.addCleanup, [*self.runc, "run", f"--bundle={bundle}", self.ids[name]])
        self.addCleanup(subprocess.run, [*self.runc, "delete", "--force", self.ids[name]], capture_output=True, check=False)

    def execute(self, name, *words, lines=""):
        """Run a command in the container @name, and return the CompletedProcess."""
        return subprocess.run(
            [*self.runc, "exec", self.ids[name], *words],
            input=lines,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=120,
            check=False,
        )

    def pyralog(self, name, *words, lines=""):
        """Return the output of a pyralog command in the container @name, which must succeed."""
        done = self.execute(name, "pyralog", *words, lines=lines)
        self.assertEqual(done.returncode, 0, done.stdout)
        return done.stdout

    def is_healthy(self, name):
        return self.execute(name, *self.image["Healthcheck"]["Test"][1:]).returncode == 0

    def wait_healthy(self):
        for name, server in self.servers.items():
            server.wait_for(f"{name} is healthy", lambda: self.is_healthy(name))

    def stop(self, name):
        """Send SIGTERM to process 1, and expect a clean exit."""
        run(*self.runc, "kill", self.ids[name], "TERM")
        server = self.servers.pop(name)
        self.assertEqual(server.process.wait(120), 0, server.output())

    def publish(self, routes):
        """Return a network that reaches the containers only through @routes, which is {address: (container, port)}."""
        outside = Network(self.addCleanup)
        for address, (name, port) in routes.items():
            relay = subprocess.Popen(
                [
                    *outside.enter,
                    sys.executable,
                    ROOT / "test/install/relay.py",
                    address,
                    str(self.host.holder.pid),
                    f"{self.addresses[name]}:{port}",
                ],
                stdout=subprocess.PIPE,
            )
            self.addCleanup(relay.communicate)
            self.addCleanup(relay.kill)
            self.assertTrue(relay.stdout.readline())
        return outside

    def check_kafka_client(self, network, brokers, files=None, hosts=None):
        """Check that kcat in @network is told of @brokers, and reads "hello" from the topic orders. @files are those of `cluster init`."""
        login = (
            ["-F", files / "kcat.conf", f"-Xssl.ca.location={files}/ca.crt", "-Xssl.endpoint.identification.algorithm=https"]
            if files
            else []
        )
        kcat = [
            *network.enter,
            "unshare",
            "--mount",
            "sh",
            "-ec",
            'mount --bind "$0" /etc/hosts; exec timeout 120 kcat "$@"',
            hosts or self.hosts,
            "-q",
            "-m60",
            *login,
            "-Xlog_level=0",
            "-b",
            brokers[0],
        ]
        next(iter(self.servers.values())).wait_for(
            brokers, lambda: brokers == sorted(broker["name"] for broker in json.loads(run(*kcat, "-LJ").splitlines()[-1])["brokers"])
        )
        self.assertIn("hello\n", run(*kcat, "-Cet", "orders"))
