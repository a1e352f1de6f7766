# SPDX-License-Identifier: Apache-2.0
"""Client profiles, logins, `pyralog user` and `pyralog acl`, against a node with TLS and authentication."""

import json
import os
import pty
import re
import select
import shutil
import subprocess
import sys
import tempfile
import termios
import threading
import unittest
from pathlib import Path

import certificates
import harness

SECONDS_MAX = 120


class Users(unittest.TestCase):
    """Commands run with the profile of admin in PYRALOG_PROFILE. Each test has users and topics of its own."""

    @classmethod
    def setUpClass(cls):
        cls.directory = Path(tempfile.mkdtemp(prefix="pyralog-users-"))
        cls.addClassCleanup(shutil.rmtree, cls.directory)
        settings = certificates.Authority(cls.directory).issue("node", node=1).settings()
        cluster = harness.Cluster(
            1,
            {
                **settings,
                "storage.wal.file_bytes": 4 << 20,
                "storage.wal.files_max": 4,
                "auth.enabled": True,
                "auth.admin_password_file": cls.write("admin.password", "admin's secret\n"),
            },
            with_proxy=False,
        )
        cls.addClassCleanup(cluster.close)
        cluster.launch()
        cls.cluster = cluster
        cls.anonymous = {"servers": str(cluster.nodes[1].client), "tls": {"ca_file": "ca.crt"}}
        cls.profile = cls.write("admin.json", json.dumps({**cls.anonymous, "user": "admin", "password_file": "admin.password"}))
        cls.env = {name: value for name, value in os.environ.items() if name != "PYRALOG_SERVER"} | {"PYRALOG_PROFILE": cls.profile}
        harness.wait_for("the node", lambda: cluster.nodes[1].must_run() or cls.execute("user list").returncode == 0)

    @classmethod
    def write(cls, name, text):
        (cls.directory / name).touch(0o600)
        (cls.directory / name).write_text(text)
        return str(cls.directory / name)

    @classmethod
    def execute(cls, words, lines="", program="pyralog"):
        return subprocess.run(
            [harness.program().with_name(program), *words.split()],
            input=lines,
            env=cls.env,
            capture_output=True,
            text=True,
            timeout=SECONDS_MAX,
            check=False,
        )

    def ok(self, words, **more):
        done = self.execute(words, **more)
        self.assertEqual(done.returncode, 0, f"{words}: {done.stderr}")
        return done.stdout

    def fails(self, words, message, status=1, **more):
        """A command that retried until its timeout would outlast SECONDS_MAX."""
        done = self.execute(f"{words} --timeout=10m", **more)
        self.assertRegex(done.stderr, message, words)
        self.assertNotIn("can be reached", done.stderr)
        self.assertEqual(done.returncode, status, done.stderr)

    def create(self, user):
        """Create @user, and return the options that log in as it."""
        path = self.write(f"{user}.password", f"secret of {user}")
        self.assertEqual(self.ok(f"user create {user} --new-password-file={path}"), f"created user '{user}'\n")
        return f"--user={user} --password-file={path}"

    def describe(self, user):
        return next((row for row in json.loads(self.ok("user list --json"))["users"] if row["name"] == user), None)

    def on_terminal(self, words, *answers):
        """Type each answer after a prompt. Return the exit status and the contents of the screen."""
        ours, theirs = pty.openpty()
        process = subprocess.Popen(
            ["setsid", "--ctty", "--wait", harness.program(), *words.split()], stdin=theirs, stdout=theirs, stderr=theirs, env=self.env
        )
        for cleanup in (process.wait, process.kill, lambda: os.close(ours), lambda: os.close(theirs)):
            self.addCleanup(cleanup)
        screen = b""
        for number, answer in enumerate(answers):
            while screen.count(b": ") <= number:
                self.assertTrue(select.select([ours], [], [], SECONDS_MAX)[0], screen)
                screen += os.read(ours, 4096)
            os.write(ours, answer.encode())
        status = process.wait(SECONDS_MAX)
        self.assertTrue(termios.tcgetattr(ours)[3] & termios.ECHO)
        while select.select([ours], [], [], 0)[0]:
            screen += os.read(ours, 4096)
        return status, screen.decode()

    def test_profile_errors(self):
        """profile: a malformed file is refused by name"""
        for text, message in (
            ('{"server": "a"}', "unknown key 'server'"),
            ('{"tls": {"user": "a"}}', "unknown key 'user'"),
            ('{"ca_file": "a"}', "unknown key 'ca_file'"),
            ('{"user": 1}', "'user' must"),
            ('{"user": "a", "user": "b"}', "'user' must"),
            ('{"user": "a\\', "'user' must"),
            ('{"tls": {"ca_file": ""}}', "'ca_file' must"),
            ('{"tls": "a"}', "syntax"),
            ('{"user": "a",}', "syntax"),
            ('{"tls": {}', "syntax"),
            ("{} x", "syntax"),
            ("", "syntax"),
            ("{}" + " " * 20000, "the file is too large"),
        ):
            self.fails(f"topic list --profile={self.write('bad.json', text)}", f"profile '.*bad.json': {message}", 2)
        self.fails("topic list --profile=/nonexistent", "No such file", 2)

    def test_login_errors(self):
        """login: a missing or wrong login fails at once, and options override the profile"""
        wrong = self.write("wrong.password", "wrong")
        self.fails(f"topic list --profile={self.write('none.json', json.dumps(self.anonymous))}", "requires a login; use --profile")
        self.fails(f"topic list --password-file={wrong}", "authentication failed")
        self.fails("kv get t k --user=other", "no password for user 'other'", 2)
        self.fails(f"topic list --user=admin --token-file={wrong}", "either a user and a password, or a token", 2)
        self.fails("topic list --mechanism=PLAIN", "unknown mechanism 'PLAIN'", 2)
        self.assertIn("127.0.0.1:1", self.execute("topic list --server=127.0.0.1:1 --timeout=100ms").stderr)

    def test_users(self):
        """user: passwords, tokens and quotas are created, used, listed and deleted"""
        ann = self.create("ann")
        self.ok(f"topic list {ann} --mechanism=SCRAM-SHA-512")
        self.fails(f"cluster check {ann}", "must see all topics")
        self.fails(f"user list {ann}", "user 'ann' needs .*'describe' on the cluster")
        self.fails("user create ann", "already has a password")
        self.fails("user passwd nobody", "user 'nobody' not found")
        self.write("ann.token", self.ok("user token create ann ci"))
        self.fails("user token create ann ci", "already has a token 'ci'")
        self.assertRegex(json.loads(self.ok("user token create ann old --json"))["token"], "^pyr_[0-9a-f]{48}$")
        self.ok("user token delete ann old")
        self.ok("user quota ann --produce-bytes=1MiB --fetch-bytes=5 --requests=1000")
        self.ok("user quota ann --fetch-bytes=0")
        self.ok("user quota * --requests=100000")
        self.ok("user quota ann --client-id=app --requests=1")
        self.assertIn("\nrequests quota of ann with client id 'app': 1 per second\n", self.ok("user list"))
        self.assertEqual(json.loads(self.ok("user list --json"))["client_quotas"], [{"user": "ann", "client_id": "app", "requests": 1}])
        self.ok("acl add ann --cluster --operation=describe")
        self.assertEqual(
            self.describe("ann"),
            {
                "name": "ann",
                "mechanisms": ["SCRAM-SHA-256", "SCRAM-SHA-512"],
                "tokens": ["ci"],
                "quotas": {"produce_bytes": 1 << 20, "requests": 1000},
                "acl_count": 1,
            },
        )
        with_token = "--profile=" + self.write("ann.json", json.dumps({**self.anonymous, "token_file": "ann.token"}))
        self.assertRegex(
            self.ok(f"user list {with_token}"),
            r"\n\* +0 +- +- +100,000  -\nann +1 +1.0+ MiB +- +1,000  SCRAM-SHA-256, SCRAM-SHA-512, token ci\n",
        )
        self.fails(f"user delete ann --token-file={self.directory}/ann.token", "user 'ann' needs .*'alter' on the cluster")
        self.ok("user delete ann")
        self.assertIsNone(self.describe("ann"))
        self.fails(f"topic list {with_token}", "authentication failed")
        self.fails("user delete ann", "not found")

    def test_purge(self):
        """user state, user purge: the groups and settings of a deleted user are deleted, but not its topics, and nobody else's"""
        self.ok(f"user create eve --new-password-file={self.write('eve.password', 'secret')}")
        self.ok("acl add eve --group=* --operation=all")
        self.ok("acl add eve --topic=left --prefix --operation=all")
        self.ok("topic create left")
        eve = "--profile=" + self.write("eve.json", json.dumps({**self.anonymous, "user": "eve", "password_file": "eve.password"}))
        self.ok(f"kv create left-behind {eve}")
        for group, login in ("left-1", eve), ("left-2", ""):
            self.ok(f"group reset {group} left --to=start {login}")
            self.assertRegex(self.ok(f"group config {group} --set=share.delivery.count.limit=3 {eve}"), r"3 +eve\n")
        self.assertRegex(self.ok("group list"), r"left-1 .* eve\nleft-2 .* admin\n")
        self.assertRegex(self.ok(f"group list {eve}"), r"left-1 .* eve\nleft-2 .* classic[ -]*\n")
        self.assertIn(
            "topics (1), groups (1), group settings (2), transactional ids (0) and schemas (0)", self.execute("user delete eve").stderr
        )
        self.assertRegex(self.ok("group list"), r"left-1 .* eve\n")
        self.assertEqual(
            [tuple(item.values()) for item in json.loads(self.ok("user purge eve --json"))["items"]],
            [
                ("group", "left-1", "deleted"),
                ("group settings", "left-1", "deleted"),
                ("group settings", "left-2", "kept: the group exists"),
                ("topic", "left-behind", "kept"),
            ],
        )
        self.ok("group delete left-2")
        self.assertIn("pyralog topic delete NAME", self.execute("user purge eve").stderr)
        self.ok("topic delete left-behind")
        self.assertIn("owns no topics, groups", self.ok("user state eve"))

    def test_prompt(self):
        """user, login: a password is typed once and without echo, and Ctrl-C restores the terminal"""
        self.create("bob")
        self.ok("kv create bobs")
        self.ok("acl add bob --table=bobs --operation=write")
        self.assertEqual(self.on_terminal("user passwd bob", "xyzzy\n", "other\n")[0], 2)
        self.assertEqual(self.on_terminal("user passwd bob", "xyzzy\n", "xyzzy\n")[0], 0)
        status, screen = self.on_terminal("kv put bobs k v --user=bob", "xyzzy\n")
        self.assertEqual((status, screen.count("Password for bob: "), "xyzzy" in screen), (0, 1, False), screen)
        self.assertEqual(self.on_terminal("topic list --user=bob", "xyzzy\x03")[0], 2)

    def test_acls(self):
        """acl: list shows what applies, and remove takes only exact matches"""
        self.assertEqual(
            self.ok("acl add cy --consumer --topic=c1 --group=g"),
            "added: allow cy to read topic 'c1'\n"
            "added: allow cy to describe topic 'c1'\nadded: allow cy to read group 'g'\n"
            "added: allow cy to read subject 'c1-key'\nadded: allow cy to read subject 'c1-value'\n",
        )
        self.ok("acl add cy di --deny --prefix --host=10.0.0.1 --topic=c --operation=write,delete --operation=alter")
        rows = json.loads(self.ok("acl list di --topic=c2 --json"))["acls"]
        self.assertCountEqual(
            rows,
            [
                {
                    "user": "di",
                    "permission": "deny",
                    "operation": operation,
                    "resource": "topic",
                    "name": "c",
                    "pattern": "prefix",
                    "host": "10.0.0.1",
                }
                for operation in ("write", "delete", "alter")
            ],
        )
        self.fails("acl remove cy --prefix --host=10.0.0.1 --topic=c", "no ACL matches")
        self.assertEqual(self.ok("acl remove cy --deny --prefix --host=10.0.0.1 --topic=c").count("removed: deny cy"), 3)
        self.ok("acl remove cy --topic=c1 --operation=read")
        self.assertEqual(
            [line.split() for line in self.ok("acl list cy --topic=c1").splitlines()[1:]],
            [["cy", "allow", "describe", "topic", "literal", "c1", "*"]],
        )
        for words, message in (
            ("--topic=t", "no operation"),
            ("--operation=read", "no resource"),
            ("--consumer --group=g", "need --topic"),
            ("--cluster --operation=read,eat", "--operation: .*eat"),
            ("--producer --topic=t --host=a", "IP address"),
        ):
            self.fails(f"acl add cy {words}", message, 2)

    def test_hostile_names(self):
        """users: names cannot send commands to a terminal, or to the shell that completes them"""
        self.ok("topic create names")
        marker = self.directory / "marker"
        for group in ("a\x1b[2J\x9b\xe9", f"$(>{marker})", "ordinary"):
            self.ok(f"group reset {group} names --to=end")
        self.ok("acl add u\x9b --operation=read --group=g\x9b")
        self.assertIn("a\\x1b[2J\\xc2\\x9b\xe9", self.ok("group list"))
        for words in ("group list --json", "user list", "acl list", "group describe a\x1b[2J\x9b\xe9", "group describe b\x1b"):
            done = self.execute(words)
            self.assertNotRegex(done.stdout + done.stderr, "[\x1b\x9b]")
        script = (
            self.ok("completion").replace("--timeout=2s", "")
            + """
            COMP_LINE='pyralog group describe ' COMP_POINT=23 COMP_CWORD=3 COMP_WORDS=(pyralog group describe '')
            _pyralog; echo "${COMPREPLY[@]}" """
        )
        env = self.env | {"PATH": f"{harness.program().parent}:{os.environ['PATH']}"}
        self.assertIn(b"ordinary", subprocess.check_output(["bash", "-c", script], env=env))
        self.assertFalse(marker.exists())

    def test_everyday_commands(self):
        """commands: the matching ACLs are enough, and a denial is reported at once"""
        writer, reader = self.create("writer"), self.create("reader")
        self.ok("acl add writer --operation=create --topic=hidden")
        self.assertEqual(self.ok(f"topic create hidden {writer}"), "created topic 'hidden'\n")
        self.ok("acl add writer --producer --prefix --topic=app.")
        self.ok("acl add reader --consumer --prefix --topic=app. --group=app.")
        self.ok(f"topic create app.log {writer}")
        self.ok(f"produce app.log {writer}", lines="a\nb\n")
        self.assertEqual(self.ok(f"consume app.log --group=app.g {reader}"), "a\nb\n")
        self.assertRegex(self.ok(f"group describe app.g {reader}"), r"app.log-0 +2 +2 +0")
        self.assertIn("app.g", self.ok(f"group list {reader}"))
        self.ok(f"group reset app.g app.log --to=1 {reader}")
        self.assertEqual(self.ok(f"consume app.log --group=app.g {reader}"), "b\n")
        self.assertRegex(self.ok(f"topic list {reader}"), r"^TOPIC.*\napp.log .*\n$")
        self.assertRegex(self.ok(f"topic describe app.log {reader}"), r"\n +0 +1 +\S+ +0 +2 +1\n")
        self.ok(f"kv create app.kv {writer}")
        self.ok(f"kv put app.kv k v {writer}")
        self.assertEqual(self.ok(f"kv get app.kv k {reader}"), "v\n")
        for words in ("kv scan app.kv", "kv describe app.kv", "kv list"):
            self.ok(f"{words} {reader}")
        self.ok(f"--topic=app.load --count=10 {writer} --profile={self.profile}", program="pyralog-load")
        for words in (
            f"produce app.log {reader}",
            f"produce hidden {writer}",
            f"consume app.log {writer}",
            f"consume hidden {reader}",
            f"consume app.log --group=other {reader}",
            f"consume app.log --group=app.g {writer}",
            f"kv get app.kv k {writer}",
            f"kv put app.kv k v {reader}",
            f"kv watch app.kv {writer}",
            f"topic describe hidden {reader}",
            f"topic create other {writer}",
            f"topic delete app.log {writer}",
            f"group describe other {reader}",
            f"group delete app.g {reader}",
        ):
            with self.subTest(words):
                self.fails(words, "permission denied", lines="x\n")
        self.fails(f"produce app.log {reader}", "needs an ACL that allows 'write' on some topic", lines="x\n")
        if harness.has_sqlite():
            self.assertIn("v", self.ok(f"sql {reader}", lines='SELECT value FROM "app.kv";').split())

    def test_slow_node(self):
        """profiles: a command waits for a slow node, even if another one refuses its connection"""
        self.cluster.pause(1)
        resumption = threading.Timer(2.5, self.cluster.resume, [1])
        resumption.start()
        self.addCleanup(resumption.join)
        closed = harness.Port()
        self.addCleanup(closed.holder.close)
        self.ok(f"user list --timeout=2m --server={closed},{self.cluster.nodes[1].client}")

    def test_sqlite_extension(self):
        """library: the SQLite extension passes a profile to pyr_client_open"""
        extension = harness.program().parent.parent / "lib" / "libpyralog_sql.so"
        if not harness.has_sqlite() or re.search(rb"lib[at]san|__[atm]san_|__ubsan_", extension.read_bytes()):
            self.skipTest("this build has no extension that Python can load")
        self.ok("kv create lite")
        self.ok("kv put lite key value")
        code = f"""import sqlite3
db = sqlite3.connect(":memory:")
db.enable_load_extension(True)
db.load_extension("{extension}")
db.execute("SELECT pyralog_connect('', 'leader', '{self.profile}')").fetchall()
print(db.execute("SELECT key FROM lite").fetchall())"""
        done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, timeout=SECONDS_MAX, check=False)
        self.assertEqual(done.stdout, "[('key',)]\n", done.stderr)
