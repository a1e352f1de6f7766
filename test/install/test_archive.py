# SPDX-License-Identifier: Apache-2.0
"""Test the static programs of the archive: in an empty chroot, on other releases of Debian, and for ARM64 under QEMU.

The tests on other releases cover cli/static_start.c.
"""

import contextlib
import json
import os
import re
import shutil
import socket
import struct
import sys
import tarfile
import threading
import unittest

from chroot import NATIVE_ARCH, Chroot, Network, Server, released, run, wait_for
import certificates
import harness
import oauth
from shared import ROOT, Case

ARCHIVE_BYTES_MAX = 20_000_000
# One case of the cluster tests for each feature that needs a bundled library.
FEATURE_CASES = {
    "tls": "Mutual.test_reload",
    "listeners": "Logins.test_valid_tokens",
    "migrate": "Migrate.test_records",
    "sql_http": "SqlOverHttp.test_results",
    "tier_reads": "TierReads.test_native",
    "kafka": "ThreeNodes.test_codecs",
    "object_store": "ObjectStore.test_garbled_backup",
    "schemas": "Records.test_protobuf",
    "profiler": "Profile.test_memory_locks_and_io_of_a_node",
}


def tour():
    """Return the commands of the README's tour that need only pyralog."""
    text = (ROOT / "README.md").read_text().partition("## A 60-second tour")[2].partition("\n## ")[0]
    return [line for line in re.findall(r"^    (.*\bpyralog .*)$", text, re.M) if "pyralog dev" not in line]


def answer_names(server):
    """Answer each DNS query for an IPv4 address with 127.0.0.1, until the socket @server is closed."""
    while True:
        try:
            query, client = server.recvfrom(512)
        except OSError:
            return
        question = query[12 : query.index(0, 12) + 5]
        answers = [struct.pack(">HHHIH4B", 0xC00C, 1, 1, 60, 4, 127, 0, 0, 1)] if question.endswith(b"\0\1\0\1") else []
        server.sendto(query[:2] + struct.pack(">5H", 0x8180, 1, len(answers), 0, 0) + question + b"".join(answers), client)


class Archive(Case):
    def unpack(self, arch=NATIVE_ARCH):
        """Return the directory with the files of the archive."""
        path = released("archive", f"pyralog-*-linux-{arch}.tar.gz", arch)
        self.assertLess(path.stat().st_size, ARCHIVE_BYTES_MAX)
        with tarfile.open(path) as archive:
            archive.extractall(self.directory)
        self.assert_hardened(self.directory)
        return self.directory / path.name.removesuffix(".tar.gz")

    def wrap(self, name, *words):
        """Return a script called pyralog that runs @words with its arguments."""
        script = self.directory / name / "pyralog"
        script.parent.mkdir()
        script.write_text(f'#!/bin/sh\nexec {" ".join(map(str, words))} "$@"\n')
        script.chmod(0o755)
        return script

    def run_tour(self, program):
        with contextlib.ExitStack() as stack:
            network = Network(stack.callback)
            server = Server(stack.callback, [*network.enter, "env", "-C", program.parent, program, "dev"])
            server.wait_for("the cluster", lambda: "9194" in server.output())
            output = run(*network.enter, "sh", "-ec", "\n".join(tour()), env={"PATH": f"{program.parent}:/usr/bin:/bin"})
        self.assertRegex(output, r"(?s)hello\n.*healthy.*1815")

    def test_licenses(self):
        """archive: every component has its license, and only OpenSSL and cJSON are there for TLS and JSON"""
        tree = self.unpack()
        names = [row["name"] for row in json.loads((tree / "components.json").read_text())["components"]]
        self.assertTrue({"glibc", "openssl", "curl", "librdkafka"} <= set(names))
        for name in names:
            self.assertIn("Copyright", (tree / "licenses" / f"{name}.txt").read_text())
        self.assertNotRegex(run("nm", tree / "pyralog"), r" (gnutls_|mbedtls_|json_loads\b)")

    def test_versions(self):
        """archive: the program contains Debian 13's versions of the libraries, and components.json lists them"""
        tree = self.unpack()
        listed = {row["name"]: row["version"] for row in json.loads((tree / "components.json").read_text())["components"]}
        for name, series in {"curl": "8.14.", "librdkafka": "2.8.", "openssl": "3.5.", "sqlite3": "3.46."}.items():
            self.assertTrue(listed[name].startswith(series), f"components.json lists {name} {listed[name]}")
        program = (tree / "pyralog").read_bytes()
        for name in "openssl", "sqlite3":  # The other libraries leave no version string in the program.
            version = listed[name].partition("-")[0]
            self.assertTrue(version.encode() in program, f"the program does not contain {name} {version}")

    def test_empty_chroot(self):
        """archive: an ordinary user runs the README's tour in a root directory that has only the program"""
        if os.geteuid() != 0:
            raise unittest.SkipTest("a chroot needs root")
        root = self.directory / "root"
        root.mkdir()
        shutil.copy(self.unpack() / "pyralog", root)
        os.chown(root, 1234, 1234)
        self.run_tour(self.wrap("bin", shutil.which("chroot"), "--userspec=1234:1234", root, "/pyralog"))

    def test_features(self):
        """archive: TLS, OAuth, migrate, SQL, S3, tiered storage, codecs and profiles pass their cluster tests"""
        build = self.directory / "build"
        (build / "src").mkdir(parents=True)
        (build / "src" / "cli").symlink_to(self.unpack())
        (build / "meson-info").symlink_to(ROOT / "build" / "static" / NATIVE_ARCH / "pyralog" / "meson-info")
        for module, case in FEATURE_CASES.items():
            output = self.run_program(
                [sys.executable, ROOT / "test/harness/run.py", module, case], env=os.environ | {"PYRALOG_BUILD": str(build)}
            )
            self.assertRegex(output, r"(?m)^ok 1 (?!.*SKIP)")

    def check_host(self, release, name_server, authorities):
        """Check that a node in a chroot of @release finds an HTTPS server by DNS, and trusts it only by the file @authorities."""
        chroot, authority = Chroot(self.addCleanup, release), certificates.Authority(self.directory)
        shutil.copy(self.unpack() / "pyralog", chroot.root / "usr/bin")
        (chroot.root / "etc/resolv.conf").write_text(f"nameserver {name_server}\n")
        (chroot.root / "etc/nsswitch.conf").write_text("hosts: files compat [NOTFOUND=return] dns\n")  # The module compat is the host's.
        names = self.enterContext(socket.socket(type=socket.SOCK_DGRAM))
        names.bind((name_server, 53))
        threading.Thread(target=answer_names, args=[names], daemon=True).start()
        issuer = self.enterContext(oauth.Issuer([oauth.Key(self.directory, "key")], authority.issue("issuer", host="DNS:issuer.example")))
        (chroot.root / "tmp/password").write_text("not-a-secret-at-all")
        chroot.shell("chown 1234 /tmp/password; chmod 600 /tmp/password")
        settings = [
            "auth.enabled=true",
            "auth.admin_password_file=/tmp/password",
            "auth.oauth.issuer=a",
            "auth.oauth.audience=b",
            f"auth.oauth.jwks_url=https://issuer.example:{issuer.server_port}/keys",
            "network.kafka_address=off",
            *(f"network.{name}_address=127.0.0.1:{harness.Port().number}" for name in ("client", "peer", "http")),
        ]
        command = chroot.command(["pyralog", "serve", *(f"--set={setting}" for setting in settings)], user="1234:1234", directory="/tmp")

        server = Server(self.addCleanup, command)
        server.wait_for("a refused certificate", lambda: "oauth_keys_failed" in server.output())
        self.assertIn("certificate", server.output())
        server.stop()
        (chroot.root / authorities).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(authority.cert, chroot.root / authorities)
        server = Server(self.addCleanup, command)
        server.wait_for("the issuer's keys", lambda: "oauth_keys_loaded" in server.output())

    def test_debian_11(self):
        """archive: on Debian 11, it resolves names and trusts the authorities that are where Red Hat keeps them"""
        self.check_host("bullseye", "127.53.0.11", "etc/pki/tls/certs/ca-bundle.crt")

    def test_debian_13(self):
        """archive: on Debian 13, it resolves names and trusts the host's authorities"""
        self.check_host("trixie", "127.53.0.13", "etc/ssl/certs/ca-certificates.crt")

    def test_arm64_tour(self):
        """archive: under QEMU, the program for ARM64 runs the README's tour with pages of 4, 16 and 64 KiB"""
        program = self.unpack("arm64") / "pyralog"
        self.assertIn("crc32cx", run("aarch64-linux-gnu-objdump", "--disassemble=checksum_crc32c_serial", program))
        for page_bytes in (4096, 16384, 65536):
            self.run_tour(self.wrap(str(page_bytes), "qemu-aarch64-static", "-p", page_bytes, program))

    def test_mixed_cluster(self):
        """archive: nodes for x86-64 and ARM64 replicate to each other, and each can run on the other's data"""
        native, arm = self.unpack() / "pyralog", self.wrap("arm", "qemu-aarch64-static", "-p", 65536, self.unpack("arm64") / "pyralog")
        lines = "".join(f"{number} {'x' * number}\n" for number in range(2000))
        with harness.Cluster(3, {"storage.segment_config.use_mmap": True, "topics.defaults.segment_bytes": 65536}) as cluster:
            for count, programs in enumerate(((native, arm, arm), (arm, native, native)), 1):
                for node, program in zip(cluster.nodes.values(), programs):
                    node.launch(program)
                cluster.wait_ready()
                cluster.type("topic", "create", "orders", "-p6", "--write-quorum=3", "--compression-type=gzip")
                self.assertEqual(cluster.type("produce", "orders", lines=lines).returncode, 0)
                wait_for(
                    "all records",
                    lambda: sorted(cluster.type("consume", "orders").stdout.splitlines()) == sorted(lines.splitlines() * count),
                )
                cluster.kill(*cluster.nodes)
