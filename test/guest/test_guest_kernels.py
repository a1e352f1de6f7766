# SPDX-License-Identifier: Apache-2.0
"""Run the archive as an ordinary user on the kernel of each Debian release, with default settings."""

import json
import shutil
from pathlib import Path

from chroot import released
from guest import Guest
from guest_case import VALUE, GuestCase
from images import KERNELS


class Kernels(GuestCase):
    def start_node(self, memory_max="infinity", options=""):
        """Start the node in a control group of its own, and return its log. Nothing restarts the node."""
        self.guest.run(f"""
            rm -f /tmp/node.log
            trap 'cat /tmp/node.log' EXIT
            systemd-run --unit=node --collect --uid=user --working-directory=/home/user -p Type=notify \\
                -p TimeoutSec=infinity -p MemoryMax={memory_max} -p StandardOutput=file:/tmp/node.log pyralog serve {options}""")
        self.guest.wait_until("curl -fsS http://localhost:9194/ready")
        return self.guest.run("cat /tmp/node.log")

    def write_data(self):
        self.guest.run(
            """
            pyralog topic create events -p 16
            pyralog topic create background -p 16
            pyralog kv create users
            pyralog kv put users ada '{"born":1815}'
            pyralog kv put users alan '{"born":1912}'""",
            "user",
        )
        self.produce(20000)

    def check_data(self, group):
        self.check_records(group)
        self.assertEqual(json.loads(self.guest.run("pyralog kv get users alan", "user")), {"born": 1912})
        self.check_sql("SELECT key, born FROM users WHERE born < 1900", [["ada", 1815]])

    def check_worker(self):
        request, worker = self.start_worker()
        self.assertRegex(self.guest.run(f"cat /proc/{worker}/status"), r"NoNewPrivs:\s1\n")
        self.guest.run(f"kill -KILL {worker}", "user")
        self.assertIn("error", json.loads(request.result()))

    def start_background_writes(self):
        """Keep writes in flight until the node crashes, which also ends kcat."""
        self.guest.start(f"yes {VALUE} | {self.kcat} -P -t background -X queue.buffering.max.messages=100")
        self.guest.run(f"{self.kcat} -C -t background -o end -c 1 -q")

    def check_release(self, release, landlock):
        archive = released("archive", "pyralog-*-linux-amd64.tar.gz")
        self.guest = Guest(self.addCleanup, release, release)
        self.guest.boot(cores=8, memory_mib=2048)
        self.assertTrue(self.guest.run("uname -r").startswith(f"{KERNELS[release]}."))
        self.assertEqual(self.guest.run("stat -f -c %T /sys/fs/cgroup"), "cgroup2fs\n")
        if release == "bullseye":  # Its librdkafka 1.6.0 needs version 0 of ListOffsets, which Kafka 4 has removed.
            self.guest.install_program(Path(shutil.which("kcat")))
        self.guest.run(f"tar xzf {self.guest.copy(archive)} -C /usr/local/bin --strip-components=1; sync")

        log = self.start_node()
        if "disk_is_slow" in log:  # On a busy host, a new node takes one shard because of its disk.
            self.guest.run("systemctl stop node; rm -r /home/user/pyralog-data")
            log = self.start_node(options="--set=storage.shards=7")
        self.assertEqual(len(json.loads(self.guest.run("curl -fsS http://localhost:9194/status"))["shards"]), 7)
        self.assertIn("backend=uring", log)  # Debian's 5.10 has the io_uring of a later kernel.
        self.assertIn(f"worker_sandbox landlock={landlock} seccomp=on", log)
        self.write_data()
        self.check_schemas()
        self.check_worker()

        self.guest.run("systemctl kill --signal=KILL node")
        self.guest.wait_until("! systemctl cat node")
        self.start_node()
        self.check_data("after-kill")

        self.start_background_writes()
        self.produce(2000)
        self.guest.cut_power()
        self.guest.boot(cores=1)
        log = self.start_node(memory_max="128M")
        for text in ("memory_budget mib=128 ", "shards_reduced from=7 to=1 ", "was_stopped=false"):
            self.assertIn(text, log)
        self.produce(20000)
        self.check_data("after-power-cut")
        self.assertIn("oom_kill 0\n", self.guest.run("cat /sys/fs/cgroup/system.slice/node.service/memory.events"))
        self.guest.run("systemctl stop node")
        self.guest.run("pyralog log verify pyralog-data", "user")

    def test_debian_11(self):
        """kernels: on Linux 5.10, data from 8 cores survives crashes, and is then served by one core in 128 MiB"""
        self.check_release("bullseye", landlock="unavailable")

    def test_debian_12(self):
        """kernels: on Linux 6.1, data from 8 cores survives crashes, and is then served by one core in 128 MiB"""
        self.check_release("bookworm", landlock="on")

    def test_debian_13(self):
        """kernels: on Linux 6.12, data from 8 cores survives crashes, and is then served by one core in 128 MiB"""
        self.check_release("trixie", landlock="on")
