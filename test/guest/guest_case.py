# SPDX-License-Identifier: Apache-2.0
"""The steps and checks that the tests in this directory share."""

import json
import re
import shlex
import textwrap
import unittest

from shared import ROOT

ENDLESS_STATEMENT = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"
VALUE = "x" * 1000
PRODUCE_OPTIONS = "-P -t events -K: -X enable.idempotence=true"
CONSUME_OPTIONS = "-q -e -X check.crcs=true -X auto.offset.reset=earliest -f '%k:%s\\n'"


def guide_commands(guide, text):
    """Return the one block of commands in docs/guides/@guide that contains @text, without its build step."""
    page = (ROOT / "docs" / "guides" / guide).read_text()
    blocks = [textwrap.dedent(block) for block in re.findall(r"(?m)(?:^    .*\n)+", page) if text in block]
    assert len(blocks) == 1, f"{guide} has {len(blocks)} blocks of commands with '{text}'; expected one"
    return re.sub(r"(?m)^\./tools/package\.sh .*\n", "", blocks[0])


def sql_command(statement):
    """Return a command that runs @statement over HTTP, and therefore in a worker process of the node."""
    body = shlex.quote(json.dumps({"statement": statement, "timeout_ms": 300000}))
    return f"curl -sS -H 'Content-Type: application/json' -d {body} http://localhost:9194/api/v1/sql"


def keys_in(output):
    """Return the sorted keys of the intact records that kcat has printed with CONSUME_OPTIONS."""
    return sorted(int(key) for key in re.findall(rf"(?m)^(\d+):{VALUE}$", output))


class GuestCase(unittest.TestCase):
    """A test with a `guest`, in which kcat writes numbered records to the topic `events`."""

    kcat = "kcat -b 127.0.0.1:9092 -m 120"
    record_count = 0

    def produce(self, count):
        first, last = self.record_count, self.record_count + count - 1
        self.guest.run(f"seq -f '%.0f:{VALUE}' {first} {last} | {self.kcat} {PRODUCE_OPTIONS}")
        self.record_count += count

    def check_records(self, group=None):
        """Check that each acknowledged record is read exactly once, optionally by the new consumer group @group."""
        source = f"-G {group} events" if group else "-C -t events"
        self.guest.run(f"{self.kcat} {CONSUME_OPTIONS} {source} | dd bs=1M iflag=fullblock of=/share/records")
        keys = keys_in((self.guest.share / "records").read_text())
        self.assertEqual(len(keys), self.record_count)
        self.assertEqual(set(keys), set(range(self.record_count)))

    def check_forwarded(self, center):
        """Wait until each record has arrived at @center, the address of a Kafka listener. Duplicates are allowed."""
        consume = f"kcat -b {center} -m 120 -C -t events {CONSUME_OPTIONS} | sort -u >/tmp/records"
        self.guest.wait_until(f"{consume}; [ $(wc -l </tmp/records) -ge {self.record_count} ]; cp /tmp/records /share")
        self.assertEqual(keys_in((self.guest.share / "records").read_text()), list(range(self.record_count)))

    def check_sql(self, statement, rows):
        response = json.loads(self.guest.run(sql_command(statement)))
        self.assertEqual(response.get("rows"), rows, response)

    def check_schemas(self, pyralog="pyralog"):
        """Register a Protobuf schema, which a confined worker compiles."""
        schema = shlex.quote('syntax = "proto3"; message Order { string item = 1; }')
        self.guest.run(f"echo {schema} | {pyralog} schema register --type=protobuf order -")

    def start_worker(self):
        """Start an endless statement. Return its request, and the pid of its worker once that is confined."""
        request = self.guest.start(sql_command(ENDLESS_STATEMENT))
        # systemd and Docker filter the node's own system calls, so look for one more filter than the node has.
        pid = self.guest.wait_until("""
            worker=$(pgrep -x pyr-sql)
            field() { awk -v name="$2:" '$1 == name { print $2 }' /proc/$1/status; }
            [ $(field $worker Seccomp_filters) -gt $(field $(field $worker PPid) Seccomp_filters) ]
            echo $worker""")
        return request, int(pid)

    def unit_property(self, unit, name):
        return self.guest.run(f"systemctl show --value --property={name} {unit}").strip()
