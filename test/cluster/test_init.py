# SPDX-License-Identifier: Apache-2.0
"""Tests `pyralog cluster init` and `pyralog dev --secure`, by running nodes and clients with the files that they write.

Covers cli/cluster/init.c, admin/setup/setup.c, server/certificates.c and security/certificate.c.
"""

import contextlib
import json
import os
import re
import ssl
import subprocess
import tempfile
import time
import unittest
import urllib.request
from pathlib import Path

import certificates
import harness

SECONDS_MAX = 120
DAY_S = 86400
SMALL = {"PYRALOG_STORAGE_SHARDS": "1", "PYRALOG_STORAGE_WAL_FILE_BYTES": "4MiB", "PYRALOG_STORAGE_WAL_FILES_MAX": "4"}


def files_of(directory):
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


class Init(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.files = self.directory / "pyralog-cluster"
        self.environment = {**os.environ, **SMALL, "PATH": f"{harness.program().parent}:{os.environ['PATH']}"}

    def execute(self, command):
        return subprocess.run(
            ["sh", "-ec", command],
            cwd=self.directory,
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
            check=False,
        )

    def succeeds(self, command):
        done = self.execute(command)
        self.assertEqual(done.returncode, 0, f"{command}: {done.stderr}")
        return done.stdout

    def fails(self, command, text):
        done = self.execute(command)
        self.assertNotEqual(done.returncode, 0, command)
        self.assertIn(text, done.stderr)

    def start(self, command, **options):
        process = self.enterContext(
            subprocess.Popen(
                ["setpriv", "--pdeathsig", "KILL", *command.split()],
                cwd=self.directory,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                text=True,
                **options,
            )
        )
        self.addCleanup(process.kill)
        return process

    def reserve_ports(self, node_count):
        """Reserve the ports of @node_count nodes, and return the first."""
        while True:
            with contextlib.suppress(OSError):
                first = harness.Port()
                ports = [first] + [harness.Port(first.number + step) for step in range(1, 10 * node_count) if step % 10 < 4]
                for port in ports:
                    self.addCleanup(port.holder.close)
                return first.number

    def follow(self, output):
        """Run the indented commands of @output, and return the nodes that they start."""
        export = re.search("export .*", output)[0]
        log = self.enterContext(open(self.directory / "log", "ab"))
        nodes = []
        for command in re.findall(r"^  ((?:pyralog|kcat) .*)", output, re.M):
            if command.startswith("pyralog serve"):
                nodes.append(self.start(command, stdout=log, stderr=log))
            elif command.startswith("pyralog cluster add"):
                self.succeeds(f"{export}; {command}")
            else:  # The nodes may not listen yet.
                harness.wait_for(command, lambda: self.execute(f"{export}; {command}").returncode == 0)
        return nodes

    def test_localhost(self):
        """init: the printed steps start a secure node and add two more, after which the first can lose its disk"""
        port = self.reserve_ports(3)
        output = self.succeeds(f"pyralog cluster init --port={port} --name=trial localhost")
        self.assertNotIn((self.files / "admin.password").read_text().strip(), output)
        (first,) = self.follow(output)
        self.fails(f"pyralog topic list -b localhost:{port} --tls-ca=pyralog-cluster/ca.crt", "requires a login")
        self.succeeds("export PYRALOG_PROFILE=pyralog-cluster/node1/profile.json; pyralog topic create orders")
        self.succeeds("echo hello | kcat -F pyralog-cluster/kcat.conf -m60 -P -t orders")
        self.assertEqual(self.succeeds("pyralog consume --profile=pyralog-cluster/profile.json --group=app orders"), "hello\n")
        context = ssl.create_default_context(cafile=self.files / "ca.crt")
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
        opener.open(re.search(r"https://\S+/", output)[0], timeout=SECONDS_MAX).close()

        self.follow(self.succeeds("rm pyralog-cluster/profile.json; pyralog cluster init --update localhost localhost"))
        harness.wait_for(
            "node 3 serves Kafka clients",
            lambda: "3 brokers" in self.execute(f"kcat -F pyralog-cluster/kcat.conf -b localhost:{port + 23} -L").stdout,
        )
        self.environment["PYRALOG_PROFILE"] = "pyralog-cluster/profile.json"
        self.succeeds("pyralog topic alter --replicas=3 orders; pyralog topic create later")

        def is_replicated(topic):
            rows = json.loads(self.execute(f"pyralog topic describe --json {topic}").stdout or "{}").get("partitions", [])
            return rows and all(len(row["replicas"]) == 3 and not row.get("is_moving") for row in rows)

        for topic in "orders", "later", "__offsets":
            harness.wait_for(f"{topic} has three replicas", lambda topic=topic: is_replicated(topic))
        harness.wait_for("the cluster is healthy", lambda: self.execute("pyralog cluster check 1").returncode == 0)
        harness.wait_for("the audit log has the addition", lambda: "node_add node 3 at " in (self.directory / "log").read_text())
        first.kill()
        first.wait()
        self.fails(
            "rm -r pyralog-cluster/node1/data; pyralog serve --config=pyralog-cluster/node1/node.json",
            "list the other nodes in node.cluster_nodes",
        )  # FRM-4
        self.assertEqual(self.succeeds("echo again | pyralog produce orders >&2; pyralog consume --group=app orders"), "again\n")

    def test_hosts(self):
        """init: the files for other machines are private, suit the package, and are never overwritten"""
        self.succeeds("umask 0; pyralog cluster init --days=30 a.example 192.0.2.7 2001:db8::7")
        self.assertEqual([path for path in [self.files, *self.files.rglob("*")] if path.stat().st_mode & 0o77], [])
        before = files_of(self.files)
        self.assertEqual(
            {name for name in before if name.startswith("node1/")},
            {f"node1/{name}" for name in ("node.json", "node.crt", "node.key", "ca.crt", "admin.password", "profile.json")},
        )
        config = json.loads(before["node3/node.json"])
        self.assertEqual(
            [node["address"] for node in config["node"]["cluster_nodes"]], ["a.example:9193", "192.0.2.7:9193", "[2001:db8::7]:9193"]
        )
        self.assertEqual(
            [config["node"]["data_dir"], config["tls"]["key_file"], config["network"]["kafka_address"]],
            ["/var/lib/pyralog/data", "/etc/pyralog/node.key", "[::]:9092"],
        )
        self.assertIn(f'password="{before["admin.password"].decode().strip()}";', before["kafka.properties"].decode())
        verify = "cd pyralog-cluster; openssl verify -x509_strict -CAfile ca.crt"
        for node, name in enumerate(["hostname a.example", "ip 192.0.2.7", "ip 2001:db8::7"], 1):
            self.succeeds(f"{verify} -verify_{name} node{node}/node.crt")
        self.fails(f"{verify} -attime {int(time.time()) + 31 * 86400} node1/node.crt", "expired")

        self.fails("pyralog cluster init b.example", "is not empty")
        self.fails("pyralog cluster init --update a.example", "would share '/etc/pyralog'")
        self.fails("pyralog cluster init --update --port=2000 d.example", "keeps the options")
        self.assertEqual(files_of(self.files), before)
        self.succeeds(f"rm pyralog-cluster/node1/node.crt; pyralog cluster init --update; {verify} node1/node.crt")
        self.assertEqual([name for name, data in files_of(self.files).items() if data != before[name]], ["node1/node.crt"])
        self.fails("rm pyralog-cluster/admin.password; pyralog cluster init --update", "admin.password")
        for words, text in [
            ("", "missing HOST"),
            ("a:9192", "not a host name"),
            ("a,URI:x", "not a host name"),
            ("localhost b", "loopback"),
            ("--name=a/b a", "--name"),
            ("--data-dir=/d a a", "%n"),
        ]:
            self.fails(f"pyralog cluster init --dir=other {words}", text)
        self.assertFalse((self.directory / "other").exists())

    def redate(self, name, from_s, until_s):
        certificates.redate(*(self.files / file for file in (f"{name}.crt", f"{name}.key", "ca.crt", "ca.key")), from_s, until_s)

    def await_log(self, text):
        harness.wait_for(f"a node logs {text}", lambda: text in (self.directory / "log").read_text())

    def test_renewal(self):
        """init: a node waits until its certificate is valid, warns before it expires, and loads a renewed one unasked"""
        self.succeeds(f"pyralog cluster init --port={self.reserve_ports(1)} localhost")
        self.environment["PYRALOG_PROFILE"] = "pyralog-cluster/profile.json"
        self.redate("node1/node", DAY_S, 825 * DAY_S)
        self.start("pyralog serve --config=pyralog-cluster/node1/node.json", stderr=self.enterContext(open(self.directory / "log", "ab")))
        self.await_log("waiting_for_clock")

        self.redate("node1/node", -824 * DAY_S, DAY_S)
        self.await_log("certificate_expiring")
        harness.wait_for("the advice", lambda: "run pyralog cluster renew" in self.execute("pyralog why --json").stdout)

        (self.files / "node1/node.crt").write_text("garbage")
        harness.wait_for("the warning", lambda: "certificate_unusable" in self.execute("pyralog why --json").stdout)

        before = {name: (self.files / "node1" / name).read_bytes() for name in ("node.crt", "node.key", "ca.crt")}
        self.succeeds("pyralog cluster renew")
        self.await_log("tls_reloaded")
        harness.wait_for("the end of the warning", lambda: "certificate" not in self.succeeds("pyralog why --json"))
        self.assertEqual([name for name in before if (self.files / "node1" / name).read_bytes() != before[name]], ["node.crt"])

    def test_refused_renewal(self):
        """init: cluster renew keeps the old certificate if the clock is in the past or a key is damaged"""
        self.succeeds(f"pyralog cluster init --port={self.reserve_ports(1)} localhost")
        certificate = (self.files / "node1/node.crt").read_bytes()
        key = (self.files / "node1/node.key").read_bytes()

        (self.files / "node1/node.key").write_text("garbage")
        self.assertIn("its key file is damaged", self.execute("pyralog cluster renew").stderr)

        (self.files / "node1/node.key").write_bytes(key)
        self.redate("ca", 30 * DAY_S, 3650 * DAY_S)
        self.assertIn("clock is in the past", self.execute("pyralog cluster renew").stderr)
        self.assertEqual((self.files / "node1/node.crt").read_bytes(), certificate)

    @harness.margin
    def test_expiry(self):
        """init: `why` names a certificate that has expired under a running node, and a renewal ends the outage"""
        port = self.reserve_ports(3)
        self.follow(self.succeeds(f"pyralog cluster init --port={port} localhost localhost localhost"))
        self.environment["PYRALOG_PROFILE"] = "pyralog-cluster/profile.json"
        self.redate("node2/node", -825 * DAY_S, 6)  # The node must load the file before it expires.

        harness.wait_for("the diagnosis", lambda: "its TLS certificate has expired" in self.execute("pyralog why --json").stdout, 30)
        self.fails(f"pyralog why --timeout=2s -b localhost:{port + 10}", "pyralog cluster renew")
        self.succeeds("pyralog cluster renew")
        harness.wait_for("a healthy cluster", lambda: self.execute("pyralog why").returncode == 0)

    def test_old_authority(self):
        """init: a renewal extends an authority that would expire first, and its old certificate still works"""
        self.succeeds("pyralog cluster init a.example")
        self.redate("ca", -3600 * DAY_S, 50 * DAY_S)

        self.assertIn("was extended", self.succeeds("cp pyralog-cluster/ca.crt old.crt; pyralog cluster renew"))

        self.succeeds("openssl verify -CAfile old.crt pyralog-cluster/node1/node.crt")
        self.succeeds(f"cd pyralog-cluster/node1; openssl verify -attime {int(time.time()) + 800 * DAY_S} -CAfile ca.crt node.crt")

    def test_dev(self):
        """init: dev --secure requires a login, and keeps its data and password when its ports change"""
        for command in ("pyralog topic create orders; echo hello | pyralog produce orders", "true"):
            port = self.reserve_ports(1)
            dev, output = self.start(f"pyralog dev --secure --nodes=1 --port={port}", stdout=subprocess.PIPE), ""
            while "Ctrl-C" not in output and (line := dev.stdout.readline()):
                output += line
            self.assertIn(f"https://127.0.0.1:{port + 2}/", output)
            self.assertEqual(self.succeeds(f"{re.search('export .*', output)[0]}; ({command}) >&2; pyralog consume orders"), "hello\n")
            self.fails(f"pyralog topic list -b 127.0.0.1:{port} --tls-ca=pyralog-dev/secure/ca.crt", "requires a login")
            self.succeeds("kcat -F pyralog-dev/secure/kcat.conf -m60 -L")
            dev.terminate()
            self.assertEqual(dev.wait(SECONDS_MAX), 0)
