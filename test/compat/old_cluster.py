#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Move the data of a running cluster of version 0.3.0 into this version, in each way that docs/guides/upgrade.md describes.

The old program is built from the git history. PYRALOG_BUILD selects the new build.
"""

import contextlib
import json
import re
import subprocess
import sys
import tempfile
from pathlib import Path

sys.dont_write_bytecode = True
sys.path[:0] = [str(Path(__file__).resolve().parent.parent / name) for name in ("harness", "cluster")]
import harness  # noqa: E402
import make_node  # noqa: E402
import programs  # noqa: E402
import test_upgrade  # noqa: E402

OLD_COMMIT = "04fbd987"
PARTITIONS = (("orders", 0), ("orders", 1), ("packed", 0), ("payments", 0), ("refunds", 0), ("archive", 0))


def run(program, cluster, *words, lines=""):
    return subprocess.run(
        [program, *cluster.command(*words)[1:]], input=lines, capture_output=True, text=True, check=False, timeout=harness.READY_SECONDS_MAX
    )


def output(program, cluster, *words, lines=""):
    done = run(program, cluster, *words, lines=lines)
    assert done.returncode == 0, f"{words}: {done.stderr}"
    return done.stdout


def content_of(program, cluster):
    """Return everything that must survive the move."""

    def rows(fields, *words):
        return [[json.loads(line)[field] for field in fields] for line in output(program, cluster, *words, "--json").splitlines()]

    content = {name: rows(("offset", "key", "value"), "consume", f"-p{name[1]}", name[0]) for name in PARTITIONS}
    group = json.loads(output(program, cluster, "group", "describe", "--json", "billing"))
    return content | {
        "states": dict(rows(("key", "value"), "consume", "states")),
        "table": rows(("key", "value", "version"), "kv", "scan", "users"),
        "group": group["partitions"][0]["offset"],
        "schema": output(program, cluster, "schema", "get", "refunds-value"),
    }


class Scenario:
    def __init__(self, old_program, closing):
        self.programs, self.closing = {"old": old_program, "new": harness.program()}, closing
        self.directory = Path(closing.enter_context(tempfile.TemporaryDirectory()))
        self.commands = {}  # The commands that the refusal names, as (program, text).
        self.old = self.start("old", store="old")
        make_node.fill(self.old, self.run_old)
        self.run_old("topic", "create", "payments")
        make_node.transact(self.old)
        make_node.register_schema(self.old, self.run_old)
        make_node.fill_tiered(self.old, self.run_old, self.directory / "old")
        self.content = content_of(old_program, self.old)

    def run_old(self, *words, lines=""):
        return output(self.programs["old"], self.old, *words, lines=lines)

    def start(self, version, store):
        (self.directory / store).mkdir(exist_ok=True)
        cluster = self.closing.enter_context(harness.Cluster(1, test_upgrade.SETTINGS | make_node.tier_settings(self.directory / store)))
        cluster.nodes[1].launch(self.programs[version])
        cluster.wait_ready()
        return cluster

    def follow_advice(self, name, new):
        """Run the command @name as the refusal has printed it."""
        version, text = self.commands[name]
        values = {
            "OLD_KAFKA": self.old.kafka_bootstrap,
            "OLD": self.old.nodes[1].client,
            "NEW": new.nodes[1].client,
            "DIR": self.directory / "backup",
        }
        words = [re.sub("[A-Z_]+", lambda match: str(values[match[0]]), word) for word in text.split()]
        subprocess.run([self.programs[version], *words], stdout=2, check=True, timeout=harness.READY_SECONDS_MAX)

    def check_content(self, new):
        for name, found in content_of(harness.program(), new).items():
            assert found == self.content[name], f"{name} is {found}, but was {self.content[name]}"
        assert "remote.storage.enable=true" in output(harness.program(), new, "topic", "describe", "--settings", "archive")
        output(harness.program(), new, "produce", "--value-schema=latest", "refunds", lines='{"cents":1}\n')
        new.stop()

    def refuse_directory(self):
        """the old directory is refused, and the old program still runs on it"""
        node = self.old.nodes[1]
        self.old.kill(1)
        before = test_upgrade.snapshot(node.data)
        node.launch()
        assert node.process.wait(harness.STOP_SECONDS_MAX) != 0
        assert test_upgrade.snapshot(node.data) == before, "the directory has changed"
        for version, text, name in re.findall(r"the (old|new) 'pyralog (([a-z ]+) --[^']*)'", node.log_tail()):
            self.commands[name] = version, text
        node.launch(self.programs["old"])
        self.old.wait_ready()

    def restore(self):
        """backup and restore, as the refusal advises"""
        new = self.start("new", store="restored")
        self.follow_advice("backup create", new)
        self.follow_advice("backup restore", new)
        self.check_content(new)

    def migrate(self):
        """migrate, as the refusal advises"""
        new = self.start("new", store="migrated")
        self.follow_advice("migrate", new)
        self.check_content(new)

    def refuse_clients(self):
        """a native client of the other version is told why it is refused"""
        new = self.start("new", store="unused")
        for version, cluster, text in ("old", new, "the client is too old"), ("new", self.old, "protocol version"):
            done = run(self.programs[version], cluster, "topic", "list", "--timeout=5s")
            assert done.returncode != 0 and text in done.stderr, done.stderr
        new.stop()

    def refuse_peer(self):
        """an old node is refused as a peer"""
        with harness.Cluster(2, test_upgrade.SETTINGS, with_proxy=False) as mixed:
            mixed.nodes[1].launch(self.programs["old"])
            mixed.launch(2)
            for node in mixed.nodes.values():
                harness.wait_for(f"node {node.number} logs the reason", lambda: "node is too old" in node.log.read_text())
                assert not node.is_ready()

    def attach(self):
        """a new cluster attaches the object store, and restores the rest from the backup"""
        self.old.stop()
        new = self.start("new", store="old")
        output(harness.program(), new, "cluster", "attach", "--yes", self.directory / "old")
        output(harness.program(), new, "backup", "restore", "--keep-attached", self.directory / "backup")
        self.check_content(new)


def main():
    old_program = programs.build_commit(OLD_COMMIT)
    if not old_program:
        print(f"1..1\nok 1 - old cluster # SKIP commit {OLD_COMMIT} (version 0.3.0) is not in this clone; fetch the full git history")
        return
    with contextlib.ExitStack() as closing:
        scenario = Scenario(old_program, closing)
        steps = (
            scenario.refuse_directory,
            scenario.restore,
            scenario.migrate,
            scenario.refuse_clients,
            scenario.refuse_peer,
            scenario.attach,
        )
        print(f"1..{len(steps)}")
        for number, step in enumerate(steps, 1):
            step()
            print(f"ok {number} - old cluster: {step.__doc__}", flush=True)


if __name__ == "__main__":
    main()
