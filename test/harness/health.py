# SPDX-License-Identifier: Apache-2.0
"""Holds `pyralog why` to two rules, in every cluster of harness.py.

  1. If a well-behaved client keeps failing, `why` does not call the cluster healthy.
  2. If `why` prints a command as the remedy for a problem, that command works.

Cluster.type() reports each command here. README.md says how a fault test uses the rules.
"""

import json
import re
import subprocess
import time

OUTAGE_SECONDS_MAX = 20  # Generous, because a busy machine also makes commands time out.
RETRY_SECONDS_MAX = 10  # A command that is repeated after a longer pause does not keep failing.
RECOVERY_SECONDS_MAX = 120
POLL_SECONDS = 0.1
USAGE, UNHEALTHY = 2, 4  # Exit statuses.

CLIENT_COMMAND = re.compile(r"produce|consume|kv |topic create")
CLIENT_MISTAKE = re.compile(r"denied|login|not found|does not exist|already exists|invalid|out of range")
# A command ends with its clause. The commands that only look at the cluster are no remedy.
REMEDY = re.compile(
    r"\bpyralog (?!why|top\b|slow|profile|topic describe|user (?:list|state))([a-z]+ [a-z].*?)"
    r"(?=`|[,.;:](?: |$)| (?:and|or|to|with|for) |$)"
)
EMPTY_DIRECTORY = "start it with an empty one"
RESTART = "and restart node"
START = re.compile(f"systemctl start|{RESTART}")


class HealthError(AssertionError):
    """`pyralog why` has broken a rule."""


class Outage:
    """The consecutive failures of one client command."""

    def __init__(self, words, lines, since):
        self.words, self.lines = words, lines
        self.since = self.last = since
        self.was_called_healthy = False


def has_remedy(text):
    return bool(REMEDY.search(text)) or EMPTY_DIRECTORY in text


class Health:
    def __init__(self, cluster, clock=time.monotonic):
        self.cluster, self.clock = cluster, clock
        self.outages = {}  # By the command's words.
        self.has_open_advice = False

    def problems(self):
        """Return the findings of `why` that make the cluster unhealthy, or None if it cannot reach the cluster."""
        done = self.cluster.type("why", "--json")
        if done.returncode not in (0, UNHEALTHY):
            return None
        return [finding for finding in json.loads(done.stdout)["findings"] if not finding["is_warning"]]

    # -- Rule 1 --

    def on_command(self, words, lines, done, start):
        """Apply the rules to the command @words, which began at @start and has ended with the CompletedProcess @done."""
        words = tuple(map(str, words))
        if words[:1] == ("why",):
            self.has_open_advice = done.returncode == UNHEALTHY and has_remedy(" ".join(done.stdout.split()))
        elif not CLIENT_COMMAND.match(" ".join(words)):
            return
        elif done.returncode != 1 or CLIENT_MISTAKE.search(done.stderr):
            self.outages.pop(words, None)
        else:
            self.on_failure(words, lines, done.stderr, start)

    def on_failure(self, words, lines, error, start):
        outage = self.outages.get(words)
        if not outage or start - outage.last > RETRY_SECONDS_MAX:
            outage = self.outages[words] = Outage(words, lines, start)
        if self.clock() - outage.since >= OUTAGE_SECONDS_MAX:
            if self.problems() != []:
                outage.since, outage.was_called_healthy = self.clock(), False
            elif outage.was_called_healthy:  # The first verdict may have come just after a recovery.
                raise HealthError(
                    f"pyralog why says that the cluster is healthy, but `{' '.join(words)}` has been failing "
                    f"for {self.clock() - outage.since:.0f} s: {error}"
                )
            else:
                outage.was_called_healthy = True
        outage.last = self.clock()

    def expect(self, kind, *words, lines=""):
        """Repeat the client command @words, which must keep failing, until `why` reports a problem of @kind.

        Returns all problems.
        """
        end = self.clock() + RECOVERY_SECONDS_MAX
        while True:
            if self.cluster.type(*words, lines=lines).returncode == 0:
                raise HealthError(f"`{' '.join(words)}` has succeeded before pyralog why reported {kind}")
            problems = self.problems() or []
            if any(problem["kind"] == kind for problem in problems):
                return problems
            if self.clock() > end:
                raise HealthError(f"pyralog why does not report {kind}, but {problems}")

    # -- Rule 2 --

    def node_of(self, problem):
        return self.cluster.nodes[int(re.search(r"[Nn]ode (\d+)", problem["what"])[1])]

    def run_remedy(self, problem, command, values):
        """Run the pyralog @command, with @values for its placeholders, and return its output."""
        if largest := re.search(r"largest topics: (\S+)", problem["why"]):
            values.setdefault("TOPIC", largest[1])  # While the space is being freed, the next topic is the largest.
        if "DIR" in command:
            values = {"DIR": str(self.node_of(problem).data)} | values
        try:
            words = re.sub(r"\b[A-Z]{3,}\b", lambda name: str(values[name[0]]), command).split()
        except KeyError as name:
            raise HealthError(f"give follow_advice() a value for {name} in `pyralog {command}`") from None
        if words[0] == "log":  # These commands read a directory.
            done = subprocess.run([self.cluster.command()[0], *words], capture_output=True, text=True, check=False)
        else:
            done = self.cluster.type(*words)
        if "add --accept-loss" in done.stdout + done.stderr:
            done = self.cluster.type(*words, "--accept-loss")
        if done.returncode == USAGE:
            raise HealthError(f"pyralog why prints a command that cannot run: {problem['next']}\n{done.stderr}")
        return done.stdout + done.stderr

    def apply(self, problem, values):
        """Do what the advice for @problem says. Return the output of its commands."""
        advice = problem["next"]
        starts_over = EMPTY_DIRECTORY in advice
        node = self.node_of(problem) if starts_over or START.search(advice) else None
        if (starts_over or RESTART in advice) and node.is_running():
            node.stop()
        # Any further remedies are alternatives. A test that has a backup names its DIR.
        remedies = [one for one in REMEDY.findall(advice) if not one.startswith("backup fill") or "DIR" in values]
        output = self.run_remedy(problem, remedies[0], values) if remedies else ""
        if starts_over:
            node.data.rename(node.data.with_name(f"aside-{time.monotonic_ns()}"))
        if node and not node.is_running():
            node.launch()
        return output

    def apply_until(self, is_solved, values):
        """Follow the advice for each problem until @is_solved(problems). Return the output of the commands."""
        output, end = "", self.clock() + RECOVERY_SECONDS_MAX
        while (problems := self.problems()) is None or not is_solved(problems):
            if self.clock() > end:
                raise HealthError(f"the advice of pyralog why does not help: {problems}\n{output[-2000:]}")
            # Causes come first, and the advice for their consequences may be outdated afterward.
            actionable = [one for one in problems or [] if has_remedy(one["next"]) or START.search(one["next"])]
            for problem in actionable:
                if problem["kind"] == actionable[0]["kind"] or RESTART in problem["next"]:
                    output += self.apply(problem, values)
            time.sleep(POLL_SECONDS)
        return output

    def follow_advice(self, **values):
        """Do only what `why` says until the cluster is healthy. The client command that failed last must then succeed.

        @values fill in placeholders, such as OFFSET. Returns the output of the commands that `why` has printed.
        """
        outage = max(self.outages.values(), key=lambda one: one.last, default=None)
        output = self.apply_until(lambda problems: not problems, values)
        if outage:
            # The test chose a short timeout only to fail fast.
            words = [word for word in outage.words if not word.startswith("--timeout")]
            if (done := self.cluster.type(*words, lines=outage.lines)).returncode != 0:
                raise HealthError(f"`{' '.join(words)}` still fails after the advice of pyralog why: {done.stderr}")
        self.outages.clear()
        return output

    def finish(self):
        """Run the remedies that the test has been shown but has left open."""
        if self.has_open_advice and any(node.is_running() for node in self.cluster.nodes.values()):
            self.apply_until(lambda problems: not any(has_remedy(problem["next"]) for problem in problems), {})
