# SPDX-License-Identifier: Apache-2.0
"""Shared code of the interoperability suites: installation, the cluster under test, and TAP output.

A suite is one script that ends like this:

    def run(target, report):
        with report.case("a topic can be listed"):
            assert "orders" in interop.run("kcat", "-L", "-b", target.bootstrap)

    if __name__ == "__main__":
        interop.main(run, install, nodes=5, shards=4)

By default the suite starts a Pyralog cluster. With --bootstrap it runs against any other cluster instead, which
is how a failing test is compared with Apache Kafka.
"""

import argparse
import contextlib
import fcntl
import hashlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.request
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
sys.dont_write_bytecode = not sys.pycache_prefix
sys.path += [str(ROOT / "test" / "harness"), str(ROOT / "tools")]
import harness  # noqa: E402

CACHE = Path(os.environ.get("PYRALOG_INTEROP_CACHE", ROOT / "build" / "interop"))
OUTPUT_LINES_MAX = 40
# A node must also shut down cleanly, unless it has more logs than it can close within its time limit.
CLEAN_STOP_LOGS_MAX = 300
# The packages that build bindings/python.
CFFI = "cffi==2.1.1"
BUILD_PACKAGES = [CFFI, "setuptools==84.2.1"]


class CommandError(Exception):
    """A program failed or did not end in time. The message ends with its last lines of output."""


def tail(text):
    return "\n".join(text.splitlines()[-OUTPUT_LINES_MAX:])


def execute(*words, cwd=None, env=None, lines="", seconds_max=900):
    """Run a program with @lines as its input and @env added to the environment. Return its exit status and its
    combined output. After @seconds_max, the program and its children are killed and the status is None."""
    with subprocess.Popen(
        [str(word) for word in words],
        cwd=cwd,
        env=os.environ | (env or {}),
        text=True,
        errors="replace",
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as process:
        try:
            output, _ = process.communicate(lines, seconds_max)
            return process.returncode, output
        except subprocess.TimeoutExpired:
            kill_tree(process.pid)
            return None, process.communicate()[0]


def kill_tree(pid):
    """Kill a process and its descendants. They stay in our process group, so that test/harness/wrapper.py can kill them too."""
    pids = [pid]
    for parent in pids:
        for path in Path(f"/proc/{parent}/task").glob("*/children"):
            with contextlib.suppress(OSError):
                pids += map(int, path.read_text().split())
    for one in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(one, signal.SIGKILL)


def run(*words, **options):
    """Like execute, but return only the output. Raises CommandError unless the program succeeds."""
    status, output = execute(*words, **options)
    if status != 0:
        problem = "timed out" if status is None else f"exited with status {status}"
        raise CommandError(f"{' '.join(map(str, words))[:300]} {problem}:\n{tail(output)}")
    return output


def cached(name, fill):
    """Return the directory @name in the cache. On first use, fill(directory) installs its contents.

    The name must include every pinned version, because a complete directory is never filled again.
    """
    directory, marker = CACHE / name, CACHE / f"{name}.complete"
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / f"{name}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not marker.exists():
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir()
            fill(directory)
            marker.touch()
    return directory


def virtualenv(*packages):
    """Return the directory of a virtual environment that has @packages from PyPI, such as "cffi==2.1.1"."""

    def fill(directory):
        run(sys.executable, "-m", "venv", directory)
        run(directory / "bin" / "pip", "install", "--only-binary=:all:", *packages)

    return cached(re.sub(r"[^\w.]+", "-", " ".join([*packages, sys.implementation.cache_tag])), fill)


def make_importable(*packages):
    """Install @packages from PyPI, add their directory to sys.path, and return it."""
    (directory,) = virtualenv(*packages).glob("lib/python*/site-packages")
    sys.path.insert(0, str(directory))
    return directory


def unpack_conda(package, sha256, directory, *members):
    """Unpack conda-forge's @package, such as "linux-64/NAME-VERSION-BUILD", or only its files @members, into @directory."""
    archive = directory / "package.conda"
    urllib.request.urlretrieve(f"https://conda.anaconda.org/conda-forge/{package}.conda", archive)
    assert hashlib.sha256(archive.read_bytes()).hexdigest() == sha256, f"{package} has the wrong checksum"
    with zipfile.ZipFile(archive) as outer:
        subprocess.run(["tar", "--zstd", "-x", *members], input=outer.read(f"pkg-{Path(package).name}.tar.zst"), cwd=directory, check=True)
    archive.unlink()


def save_log(name, output):
    """Keep the full output of a third-party test in the cache, as logs/@name.log."""
    (CACHE / "logs").mkdir(exist_ok=True)
    (CACHE / "logs" / f"{name.replace('/', '-')}.log").write_text(output)


def exceptions(suite):
    """Return {test: reason} for the tests of @suite that exceptions.txt lists."""
    rows = [line.split(None, 2) for line in (HERE / "exceptions.txt").read_text().splitlines() if line.strip() and not line.startswith("#")]
    return {test: reason for name, test, reason in rows if name == suite}


class Target:
    """The cluster under test. @cluster is its harness.Cluster, or None if it was given with --bootstrap.
    @directory is an empty temporary directory. `login` holds the settings with which librdkafka logs in as admin."""

    def __init__(self, bootstrap, cluster, directory):
        self.bootstrap, self.cluster, self.directory = bootstrap, cluster, directory
        self.login = cluster.security.kafka_settings | {"sasl.username": "admin"} if cluster and cluster.security else {}


class Report:
    """Prints one TAP line per test case."""

    def __init__(self, patterns):
        self.patterns, self.count, self.has_failed = patterns, 0, False

    def wants(self, name):
        """Return whether the command line selects the case @name."""
        return not self.patterns or any(pattern in name for pattern in self.patterns)

    def without_exceptions(self, suite, names):
        """Return the selected @names that exceptions.txt does not list for @suite, and report the others as skipped.
        A listed test does run if the command line gives its full name."""
        reasons, names = exceptions(suite), list(filter(self.wants, names))
        skipped = [name for name in names if name in reasons and name not in self.patterns]
        for name in skipped:
            self.skip(name, reasons[name])
        return [name for name in names if name not in skipped]

    def result(self, name, problem="", seconds=None):
        """Report a case that passed, or that failed if @problem is not empty."""
        self.count += 1
        self.has_failed = self.has_failed or bool(problem)
        comments = "".join(f"# {line}\n" for line in problem.splitlines())
        print(f"{comments}{'not ' if problem else ''}ok {self.count} - {name.replace('#', '')}", flush=True)
        if seconds is not None:
            print(f"# took {seconds:.1f} s", flush=True)

    def skip(self, name, reason):
        self.count += 1
        print(f"ok {self.count} - {name.replace('#', '')} # SKIP {reason}", flush=True)

    @contextlib.contextmanager
    def case(self, name):
        """Report the body of the with statement as one case, which fails if the body raises an exception."""
        started = time.monotonic()
        try:
            yield
        except Exception:
            self.result(name, traceback.format_exc(), time.monotonic() - started)
        else:
            self.result(name, "", time.monotonic() - started)

    def functions(self, functions, *arguments):
        """Call each selected function with @arguments as one case. Its docstring is the name of the case."""
        for function in functions:
            name = function.__doc__.splitlines()[0]
            if self.wants(name) or self.wants(function.__name__):
                with self.case(name):
                    function(*arguments)


def run_on_pyralog(suite, report, options, settings, scratch):
    with harness.Cluster(
        options.nodes, {"storage.shards": options.shards} | settings, with_proxy=False, keep=options.keep, is_secure=options.is_secure
    ) as cluster:
        cluster.start()
        target = Target(cluster.kafka_bootstrap, cluster, scratch)
        kcat = ["kcat", "-L", *(f"-X{key}={value}" for key, value in target.login.items())]
        for node in cluster.nodes.values():
            harness.wait_for(f"node {node.number} serves metadata", lambda: execute(*kcat, "-b", node.kafka_address)[0] == 0)
        try:
            suite(target, report)
        finally:
            for node in cluster.nodes.values() if report.has_failed else ():
                save_log(f"{Path(sys.argv[0]).stem}-node{node.number}", node.log.read_text(errors="replace"))
            with report.case(f"all {options.nodes} nodes are still running"):
                for node in cluster.nodes.values():
                    node.must_run()
                    if sum(1 for _ in node.data.iterdir()) <= CLEAN_STOP_LOGS_MAX:
                        node.stop()


def main(suite, install=lambda: None, nodes=3, shards=1, settings=None, is_secure=False):
    """Call install(), and then suite(target, report) against @nodes nodes with @shards shards each. @settings are
    further configuration keys for all nodes, and @is_secure turns on TLS and logins. Exits with status 1 if a case failed."""
    parser = argparse.ArgumentParser(description=sys.modules["__main__"].__doc__)
    parser.add_argument("case", nargs="*", help="run only the cases whose name contains one of these texts")
    parser.add_argument("--install", action="store_true", help="only download and build the third-party programs")
    parser.add_argument("--bootstrap", metavar="HOST:PORT", help="test this cluster instead of starting Pyralog")
    parser.add_argument("--nodes", type=int, default=nodes, help="number of nodes (default: %(default)s)")
    parser.add_argument("--shards", type=int, default=shards, help="shards per node (default: %(default)s)")
    parser.add_argument("--build", metavar="DIRECTORY", help="the build to test (default: $PYRALOG_BUILD, or build)")
    parser.add_argument("--keep", metavar="DIRECTORY", help="keep the data and logs of the nodes in this new directory")
    parser.set_defaults(is_secure=is_secure)
    options = parser.parse_args()
    if options.build:
        os.environ["PYRALOG_BUILD"] = str(Path(options.build).resolve())
    install()
    if options.install:
        return
    report = Report(options.case)
    with tempfile.TemporaryDirectory(prefix="pyralog-interop-") as scratch:
        if options.bootstrap:
            suite(Target(options.bootstrap, None, Path(scratch)), report)
        else:
            run_on_pyralog(suite, report, options, settings or {}, Path(scratch))
    print(f"1..{report.count}")
    sys.exit(1 if report.has_failed else 0)
