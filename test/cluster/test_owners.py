# SPDX-License-Identifier: Apache-2.0
"""Who owns topics, groups and transactional ids on real nodes, and who may learn that."""

import hashlib
import json
import subprocess
import unittest

import harness
import rdkafka


def account_number(user):
    """Return the number that docs/reference/formats/README.md defines."""
    return hex(int.from_bytes(hashlib.sha256(user.encode()).digest()[:8], "big") | 1 << 63)


class Owners(unittest.TestCase):
    def start(self, node_count):
        """Start a cluster in which everyone may use topics, groups and transactions, but only admin may describe the cluster."""
        self.cluster = self.enterContext(harness.Cluster(node_count, with_proxy=False, is_secure=True))
        self.security = self.cluster.security
        self.cluster.start()
        self.ok("acl add * --operation=all --topic=* --group=* --transactional-id=*")
        self.ok("topic create orders")

    def execute(self, words, login=None):
        """Run a command as admin, or with the options @login."""
        command = [harness.program(), *words.split(), *(login or self.security.options()), f"--server={self.cluster.nodes[1].client}"]
        return subprocess.run(command, capture_output=True, text=True, timeout=harness.READY_SECONDS_MAX, check=False)

    def ok(self, words, login=None):
        done = self.execute(words, login)
        self.assertEqual(done.returncode, 0, f"{words}: {done.stderr}")
        return done.stdout

    def items(self, words, login=None):
        return [item["name"] for item in json.loads(self.ok(f"{words} --json", login))["items"]]

    def group_owners(self, login=None):
        return [group["owner"] or None for group in json.loads(self.ok("group list --json", login))["groups"]]

    def test_chosen_names(self):
        """user purge: no name selects the state of another user, of an address or of the node"""
        self.start(1)
        self.ok("group reset of-admin orders --to=start")
        # The CRC-32C of the first name is that of admin, and that of the second is 0.
        for user in "app-jkojhjoljmjhh", "app-okmkoilnlhihh", "127.0.0.1", "(topics)", account_number("admin"):
            with self.subTest(user):
                self.ok(f"user create {user} --new-password-file={self.security.password_file}")
                self.ok("group reset own orders --to=start", self.security.options(user))
                self.assertEqual(self.items(f"user purge {user}"), ["own"])
                self.assertEqual(self.group_owners(), ["admin"])
        self.ok("group reset own orders --to=start", self.security.options("127.0.0.1"))
        self.assertEqual(self.items("user state --address 127.0.0.1"), [])
        self.assertEqual(self.items(f"user state --account {account_number('admin')}"), ["of-admin", "orders"])

    def test_names_after_a_restart(self):
        """Every node names users who are not in the metadata, but not to other users"""
        self.start(3)
        users = {kind: self.security.authority.issue(kind) for kind in ("topic", "group", "settings", "txn")}
        self.ok("topic create own", users["topic"].options())
        self.ok("group reset own orders --to=start", users["group"].options())
        self.ok("group config own --set=share.delivery.count.limit=3", users["settings"].options())
        tls = {
            "security.protocol": "SSL",
            "ssl.ca.location": users["txn"].ca,
            "ssl.certificate.location": users["txn"].cert,
            "ssl.key.location": users["txn"].key,
        }
        with rdkafka.TransactionalProducer(self.cluster.kafka_bootstrap, "own", tls):
            pass
        self.cluster.kill(1, 2, 3)
        self.cluster.launch()
        self.cluster.wait_ready()

        for node in self.cluster.nodes:

            def knows_all_names(node=node):
                report = self.ok(f"profile heap --node={node}")
                return all(f"held by user 'CN={kind},O=test'" in report for kind in users)

            harness.wait_for(f"the names on node {node}", knows_all_names)
        self.assertEqual(self.group_owners(), ["CN=group,O=test"])
        self.assertIn("CN=txn,O=test", self.ok("txn list --all"))

        other = self.security.authority.issue("other").options()
        for kind, user in users.items():
            self.assertEqual(self.items(f"user state CN={kind},O=test", user.options()), ["own"])
            self.assertEqual(self.items(f"user state CN={kind},O=test", other), [])
        for listing in "group list", "group config own", "txn list --all":
            self.assertNotRegex(self.ok(listing, other), "CN=|0x")
        for topic in "__offsets", "__transaction_state":
            self.assertIn("'describe' on the cluster", self.execute(f"consume {topic} --json", other).stderr)
        self.ok("acl add CN=other,O=test --operation=describe --cluster")
        harness.wait_for("the new ACL", lambda: self.group_owners(other) == ["CN=group,O=test"])
        harness.wait_for("the records", lambda: '"owner"' in self.execute("consume __offsets --json", other).stdout)
