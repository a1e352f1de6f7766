# SPDX-License-Identifier: Apache-2.0
"""Tests the S3 client against an imitation: requests, credentials, and the explanations of `pyralog why --deep`."""

import contextlib
import gzip
import json
import socket
import ssl
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

import certificates
import fake_aws
import harness
from fake_aws import KEYS, MARK, PASS, error, problem


class ObjectStore(unittest.TestCase):
    def setUp(self):
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.directory = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        self.aws = self.stack.enter_context(fake_aws.Server())

    def start(self, variables):
        return fake_aws.start_node(self.stack, "s3://bucket/p", {"AWS_ENDPOINT_URL": self.aws.endpoint} | variables)

    def file(self, name, text):
        (self.directory / name).parent.mkdir(exist_ok=True)
        (self.directory / name).write_text(text)
        return str(self.directory / name)

    def findings(self, cluster, *words):
        done = cluster.type("why", "--seconds=1", "--json", *(f"--http={node.http}" for node in cluster.nodes.values()), *words)
        return [one["evidence"] for one in json.loads(done.stdout)["findings"] if one["kind"] == "object_store"]

    def test_requests(self):
        """store: S3 behaves like a directory, despite short pages and the keys of other programs"""
        self.aws.objects = dict.fromkeys(["p/l/b/", "p/l/a/" + "x" * 1000, "p/l/.hidden", "p2/l/a"], b"")
        fake_aws.run_store_tests("s3://bucket/p", KEYS | {"AWS_ENDPOINT_URL": self.aws.endpoint})

    def test_garbled_backup(self):
        """store: a backup is not reported as damaged if each of its downloads is garbled once"""

        def backup(action):
            environment = fake_aws.environment(KEYS | {"AWS_ENDPOINT_URL": self.aws.endpoint})
            words = ("backup", action, "s3://bucket/b")
            return subprocess.run(
                cluster.command(*words) if action == "create" else [harness.program(), *words],
                env=environment,
                capture_output=True,
                text=True,
                check=False,
            )

        cluster = self.stack.enter_context(harness.Cluster(1, with_proxy=False))
        cluster.start()
        cluster.type("topic", "create", "orders")
        cluster.type("produce", "orders", lines="first\n")
        self.assertEqual(backup("create").returncode, 0)
        self.aws.garbled = set(self.aws.objects)
        done = backup("verify")
        self.assertEqual((done.returncode, done.stderr), (0, ""))
        self.assertLessEqual(len(self.aws.garbled), len(self.aws.objects) - 2)

    def test_garbled_attach(self):
        """store: cluster attach gives the same result if each of its downloads is garbled once"""

        def attach(*words):
            return subprocess.run(
                new.command("cluster", "attach", "s3://bucket/p", "--verify", *words),
                text=True,
                check=False,
                env=fake_aws.environment(KEYS | {"AWS_ENDPOINT_URL": self.aws.endpoint}),
                capture_output=True,
            )

        old = self.start(KEYS)
        old.type("topic", "create", "--config=remote.storage.enable=true", "orders").check_returncode()
        harness.wait_for("a manifest", lambda: any("/m/" in key for key in list(self.aws.objects)))
        old.kill(1)
        new = self.start(KEYS)
        for _ in range(2):  # The second time, the store already belongs to the new cluster.
            self.aws.garbled = set(self.aws.objects)
            done = attach("--yes")
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertIn("orders-0: no records were saved", done.stdout)
            self.assertEqual(sum("/owner/0" in key for key in list(self.aws.objects)), 2)

    def test_profile(self):
        """store: the keys and the region come from a profile in the shared files"""
        lines = "".join(f"{name.lower()} = {value}\r\n" for name, value in KEYS.items())
        self.file(".aws/credentials", f"[default]\naws_access_key_id=a\n[ours2]\naws_access_key_id=b\n\n[ours]\n# A comment\n{lines}")
        self.file(".aws/config", "[default]\nregion=a\n[profile ours]\nregions=b\nregion=eu-north-1")
        self.assertEqual(problem(self.start({"HOME": str(self.directory), "AWS_PROFILE": "ours"})), "")
        self.assertIn("/eu-north-1/s3/", self.aws.requests[0][2]["Authorization"])
        self.assertEqual(list(self.aws.objects), ["p/probe/id"])

    def test_roles(self):
        """store: the keys of a web identity, a container and an instance are loaded, and again once they expire"""
        token, endpoint = self.file("token", PASS + "\n"), self.aws.endpoint
        clusters = [
            self.start(variables)
            for variables in (
                {"AWS_WEB_IDENTITY_TOKEN_FILE": token, "AWS_ROLE_ARN": "arn:role/a", "AWS_ENDPOINT_URL_STS": endpoint},
                {"AWS_CONTAINER_CREDENTIALS_FULL_URI": endpoint + "/container", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token},
                {"AWS_EC2_METADATA_SERVICE_ENDPOINT": endpoint + "/", "AWS_EC2_METADATA_DISABLED": ""},
            )
        ]
        for self.aws.key_id in "FIRST", "SECOND":
            harness.wait_for("all nodes can use the store", lambda: not any(map(problem, clusters)))
        self.file("token", "revoked")
        self.aws.key_id = "THIRD"
        harness.wait_for("the cause", lambda: problem(clusters[0]).endswith("from the web identity: HTTP 400 InvalidIdentityToken"))
        self.assertRegex(problem(self.start({})), "no credentials.*set AWS_ACCESS_KEY_ID")

    def test_tls(self):
        """store: the endpoint's certificate is verified, against AWS_CA_BUNDLE if that is set"""
        identity = certificates.Authority(self.directory).issue("s3")
        self.aws = self.stack.enter_context(fake_aws.Server(identity.context(ssl.PROTOCOL_TLS_SERVER)))
        self.assertRegex(problem(self.start(KEYS)), "certificate.*AWS_CA_BUNDLE")
        self.assertEqual(problem(self.start(KEYS | {"AWS_CA_BUNDLE": identity.ca})), "")

    def test_explanations(self):
        """store: each failure is explained, and no credential gets into a message, the log or the support archive"""
        cluster = self.start(KEYS)
        for verb, response, expected in [
            ("GET", error(404, "NoSuchBucket"), "create the bucket"),
            ("GET", (404, "<html>"), f"{self.aws.endpoint}.*serves S3"),
            ("PUT", (200, "<html>"), "serves S3"),
            ("LIST", (200, "<ListBucketResult><Key>p/pro"), "invalid listing"),
            ("GET", (200, "all"), "range was ignored"),
            ("GET", (206, "x" * 999), "exceeds"),
            ("PUT", (200, ""), "does not support conditional writes"),
            ("PUT", error(301, "PermanentRedirect"), "set the region"),
            ("PUT", error(403, "RequestTimeTooSkewed"), "clock"),
            ("PUT", error(503, "SlowDown"), "SlowDown.*overloaded"),
            ("PUT", error(403, "InvalidAccessKeyId"), "does not know the key id"),
            ("PUT", error(403, "SignatureDoesNotMatch"), "secret key is wrong.*AWS_SECRET_ACCESS_KEY"),
            *((verb.upper(), error(403, "AccessDenied"), f"allow s3:{verb}") for verb in ("Put", "Get", "List", "Delete")),
        ]:
            self.aws.responses = {verb: response}
            self.assertRegex(problem(cluster), f"^(?!.*{MARK}).*s3://bucket/p.*{expected}")
        self.aws.responses = {"LIST": error(403, "AccessDenied")}
        self.assertEqual(cluster.type("topic", "create", "--config=remote.storage.enable=true", "t").returncode, 0)
        harness.wait_for("a logged error", lambda: "AccessDenied" in cluster.nodes[1].log.read_text())
        bundle = self.directory / "bundle.tar.gz"
        self.assertIn("allow s3:ListBucket", *self.findings(cluster, f"--output={bundle}"))
        for data in gzip.decompress(bundle.read_bytes()), cluster.nodes[1].log.read_bytes():
            self.assertEqual((b"AccessDenied" in data, MARK.encode() in data), (True, False))

    def stop_while_store_hangs(self):
        """Return the seconds that a node has taken to stop."""
        listener = self.stack.enter_context(socket.create_server((harness.HOST, 0)))
        listener.settimeout(harness.READY_SECONDS_MAX)
        cluster = self.start(KEYS | {"AWS_ENDPOINT_URL": f"http://{harness.HOST}:{listener.getsockname()[1]}"})
        cluster.type("topic", "create", "--config=remote.storage.enable=true", "t").check_returncode()
        with listener.accept()[0]:
            cluster.type("produce", "t", lines="a\n").check_returncode()
            host, port = str(cluster.nodes[1].http).rsplit(":", 1)
            page = self.stack.enter_context(socket.create_connection((host, int(port))))
            page.sendall(b"GET /debug/store HTTP/1.1\r\nHost: localhost\r\n\r\n")
            self.stack.enter_context(listener.accept()[0])  # The page's probe hangs too.
            start = time.monotonic()
            cluster.stop()
            return time.monotonic() - start

    def test_hanging_store(self):
        """store: while a request hangs, the node accepts records and stops cleanly"""
        self.stop_while_store_hangs()

    @harness.margin
    def test_prompt_stop(self):
        """store: a stopping node does not wait for a hanging request to time out"""
        self.assertLess(self.stop_while_store_hangs(), 25)

    def test_added_node(self):
        """store: `cluster add` gives the new node the cluster's store"""
        remote = {"url": "s3://a/b", "endpoint": "http://127.0.0.1:1", "region": "eu-west-1"}
        with harness.Cluster(2, {f"storage.remote.{key}": value for key, value in remote.items()}, with_proxy=False) as cluster:
            cluster.start()
            done = cluster.type("cluster", "add", "--no-wait", "3", "127.0.0.1:9")
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertEqual(json.loads(done.stdout).get("storage"), {"remote": remote})

    def test_config_check(self):
        """store: `config check` refuses a URL that the node would refuse"""
        path = self.directory / "node.json"
        for url, is_valid in ("s3://a/b", True), ("gs://a/b", False):
            path.write_text(json.dumps({"node": {"node_id": 1, "data_dir": "data"}, "storage": {"remote": {"url": url}}}))
            done = subprocess.run([harness.program(), "config", "check", path], capture_output=True, text=True, check=False)
            self.assertEqual((done.returncode == 0, "s3://BUCKET" in done.stderr), (is_valid, not is_valid), done.stderr)

    def test_unshared(self):
        """store: why --deep reports a directory that the nodes do not share"""
        with harness.Cluster(2, {"storage.shards": 1, "storage.remote.url": "/proc/self/cwd/store"}, with_proxy=False) as cluster:
            first, second = (node.directory / "store" for node in cluster.nodes.values())
            first.mkdir()
            second.symlink_to(first)
            cluster.start()
            self.assertEqual(self.findings(cluster), [])
            second.unlink()
            second.mkdir()
            self.assertRegex(str(self.findings(cluster)), "not shared: node 1")

    def test_nodes_differ(self):
        """store: why --deep reports a node without the store, and a missing directory"""
        urls = {1: "", 2: str(self.directory), 3: str(self.directory / "missing")}
        with harness.Cluster(3, {"storage.shards": 1, "storage.remote.url": lambda node: urls[node.number]}, with_proxy=False) as cluster:
            cluster.start()
            first, third = self.findings(cluster)
            self.assertIn("storage.remote.url is '', but node 2 has", first)
            self.assertIn("create or mount it", third)
