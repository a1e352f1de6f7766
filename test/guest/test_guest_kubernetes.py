# SPDX-License-Identifier: Apache-2.0
"""Install the Helm chart as docs/guides/kubernetes.md says, on a real kubelet, and update it under load."""

import shutil
import subprocess
import time
import unittest

from chroot import interop, released, run
import kubelet
from control_plane import ADDRESS
from guest import POLL_SECONDS, SECONDS_MAX, Guest
from guest_case import CONSUME_OPTIONS, PRODUCE_OPTIONS, VALUE, guide_commands, keys_in
from release.target import VERSION

PODS = ["log-1", "log-2", "log-3"]


def is_ready(pod):
    if "deletionTimestamp" in pod["metadata"]:
        return False
    return any(row["type"] == "Ready" and row["status"] == "True" for row in pod["status"].get("conditions", []))


class Kubernetes(unittest.TestCase):
    def setUp(self):
        self.guest = Guest(self.addCleanup, "trixie", "kubernetes")
        packages = self.guest.directory / "build" / "dist"
        packages.mkdir(parents=True)
        self.chart = shutil.copy(released("chart", "pyralog-*-chart.tgz"), packages)
        run("tar", "xzf", released("archive", "pyralog-*-linux-amd64.tar.gz"), "--strip-components=1", "-C", packages)
        image = self.guest.copy(released("image", "pyralog-*-image-amd64.tar"))
        self.cluster = kubelet.start_cluster(self.addCleanup, self.guest, packages)
        self.addCleanup(self.save_logs)
        self.guest.run(f"""
            ctr --namespace=k8s.io images import {image}
            ctr --namespace=k8s.io images tag localhost/pyralog:{VERSION} registry.example/pyralog:{VERSION}""")
        for number in range(len(PODS)):
            kubelet.add_volume(self.guest, self.cluster, f"volume{number}")

    def save_logs(self):
        interop.save_log("guest-kubernetes-events", self.cluster.run("kubectl", "events"))
        self.guest.start("tail -n +1 /var/log/pods/*/*/*.log").wait()

    def kcat(self, options):
        """Return a command that runs kcat on the host, where it finds the pods through the cluster's DNS."""
        (self.guest.directory / "resolv.conf").write_text(f"nameserver {ADDRESS}\nsearch cluster.local\n")
        return [
            *self.cluster.enter,
            "unshare",
            "--mount",
            "sh",
            "-ec",
            f"mount --bind resolv.conf /etc/resolv.conf; exec kcat -F pyralog-cluster/kcat.conf -m 120 {options}",
        ]

    def ready_pods(self):
        """Return the uids of the pods that are ready. No container may ever have been restarted."""
        pods = self.cluster.get("pods")["items"]
        for pod in pods:
            for container in pod["status"].get("containerStatuses", []):
                self.assertEqual(container["restartCount"], 0, container)
        return {pod["metadata"]["uid"] for pod in pods if is_ready(pod)}

    def install(self):
        command = guide_commands("kubernetes.md", "image.repository=registry.example/pyralog\n").strip()
        self.cluster.run("sh", "-ec", f"{command} --set spreadOverMachines=false")  # There is only one machine.
        self.cluster.run("sh", "-ec", guide_commands("kubernetes.md", "pyralog cluster init log-1."))
        self.cluster.run("kubectl", "rollout", "status", "statefulset/log", f"--timeout={SECONDS_MAX}s")

    def update_while_producing(self):
        """Replace all pods while one producer keeps writing. Return the number of its records."""
        old = {pod["metadata"]["uid"] for pod in self.cluster.get("pods")["items"]}
        # Without -E, kcat exits when it loses its last connection. It still fails if a record is not delivered.
        command = self.kcat(f"-E {PRODUCE_OPTIONS} 2>producer.log")
        producer = subprocess.Popen(command, stdin=subprocess.PIPE, text=True)
        self.addCleanup(producer.wait)
        self.addCleanup(producer.kill)
        self.cluster.run("helm", "upgrade", "log", self.chart, "--reuse-values", "--set=resources.limits.memory=512Mi")
        deadline = time.monotonic() + len(PODS) * SECONDS_MAX
        record_count = 0
        while len(self.ready_pods() - old) < len(PODS):
            self.assertLess(time.monotonic(), deadline, "the rolling update hangs")
            for _ in range(10):
                print(f"{record_count}:{VALUE}", file=producer.stdin, flush=True)
                record_count += 1
            time.sleep(POLL_SECONDS)
        producer.communicate(timeout=SECONDS_MAX)
        self.assertEqual(producer.returncode, 0, (self.guest.directory / "producer.log").read_text())
        self.assertGreater(record_count, 0)
        return record_count

    def test_rolling_update(self):
        """kubernetes: three secure pods form a cluster, and a rolling update loses and repeats no record"""
        self.install()
        self.cluster.run("kubectl", "exec", "log-1", "--", "pyralog", "topic", "create", "events", "-p", "6")
        record_count = self.update_while_producing()
        for pod in PODS:
            log = self.cluster.run("kubectl", "logs", pod)
            for text in ("memory_budget mib=512 ", "was_stopped=true", "worker_sandbox landlock=on seccomp=on"):
                self.assertIn(text, log)
        run(*self.kcat(f"{CONSUME_OPTIONS} -G readers events >records"))
        self.assertEqual(keys_in((self.guest.directory / "records").read_text()), list(range(record_count)))
