# SPDX-License-Identifier: Apache-2.0
"""Tests `pyralog doctor`: its findings, its silence on a healthy cluster, and the support archive.

Covers admin/doctor.c, cli/cluster/doctor.c and cli/cluster/bundle.c.
"""
import contextlib
import json
import subprocess
import tarfile
import unittest
import urllib.request

import harness

FINDINGS = 4  # Exit status if there are findings.


def page(node, path):
    with urllib.request.urlopen(f"http://{node.http}{path}", timeout=harness.READY_SECONDS_MAX) as response:
        return response.read().decode()


def doctor(*words):
    """Run the doctor for one second, and return its findings."""
    done = subprocess.run([harness.program(), "doctor", "--seconds=1", "--json", *words], capture_output=True, text=True,
                          timeout=harness.READY_SECONDS_MAX, check=False)
    assert done.stdout, done.stderr
    findings = json.loads(done.stdout)["findings"]
    assert done.returncode == (FINDINGS if findings else 0), done
    return findings


def server(cluster):
    return cluster.command()[-1]


@contextlib.contextmanager
def load(cluster, *words):
    """Run pyralog-load in the background."""
    process = subprocess.Popen([harness.program().with_name("pyralog-load"), f"--cluster={cluster.nodes[1].client}",
                                "--duration=5m", *words], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        yield process
    finally:
        process.kill()
        process.wait()


class Doctor(unittest.TestCase):
    def test_healthy_cluster_and_bundle(self):
        """doctor: a healthy cluster has no findings, and the archive is written while nodes are down"""
        with harness.Cluster(3, {"storage.shards": 1, "tracing.otlp_url": "http://127.0.0.1:1/?key=SECRET"},
                             with_proxy=False) as cluster:
            cluster.start()
            self.assertEqual(cluster.type("topic", "create", "--partitions=3", "load").returncode, 0)
            self.assertEqual([one for one in doctor(server(cluster)) if one["source"] != "host"], [])
            with load(cluster, "--mode=mixed", "--rate=500", "--threads=4"):
                harness.wait_for("records", lambda: json.loads(page(cluster.nodes[1], "/api/v1/topics/load"))["records"])
                report = json.loads(page(cluster.nodes[1], "/api/v1/doctor?seconds=2"))
            self.assertEqual((report["nodes"], [one for one in report["findings"] if one["source"] != "host"]), (3, []))

            self.assertEqual(cluster.type("topic", "create", "private").returncode, 0)
            self.assertEqual(cluster.type("produce", "--key=SECRET", "private", lines="SECRET\n").returncode, 0)
            cluster.kill(2, 3)
            archive = cluster.directory / "one.tar.gz"
            findings = doctor(server(cluster), f"--output={archive}")
            self.assertEqual([one["node"] for one in findings if one["kind"] == "node_unreachable"], [2, 3])
            with tarfile.open(archive) as tar:
                files = {one.name.removeprefix("pyralog-bundle/"): tar.extractfile(one).read() for one in tar}
            self.assertEqual(json.loads(files["doctor.json"])["findings"], findings)
            self.assertEqual(json.loads(files["node1/config.json"])["storage.wal.file_bytes"], 64 << 20)
            self.assertIn(b"pyralog_writes_total", files["node1/metrics.txt"])
            self.assertEqual([name for name, data in files.items() if b"SECRET" in data], [])

            cluster.kill(1)
            again = cluster.type("doctor", "--seconds=1", f"--output={archive}")
            self.assertEqual(again.returncode, 1, "an existing file is not overwritten")
            self.assertIn("no node can be reached", again.stdout)
            archive.unlink()
            doctor(server(cluster), f"--output={archive}")
            with tarfile.open(archive) as tar:
                self.assertEqual(tar.getnames(), ["pyralog-bundle/doctor.json"])
