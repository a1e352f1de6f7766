# SPDX-License-Identifier: Apache-2.0
"""Run test programs in parallel, show progress, and kill programs that hang.

Tests of real processes spend most of their time waiting for timers and disks, while compilers,
linters and simulators only compute. The two kinds therefore run at the same time, in two pools, and the
computing kind runs at a lower priority. A job's class is one of:

    one      computes on one core
    all      computes on all cores
    waits    mostly waits in real time
    timed    waits in real time and checks timing: only computing jobs run beside it
    alone    runs last, when nothing else is running
"""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import tap

CPU_CLASSES = ("one", "all", "waits", "timed", "alone")
NICENESS = {"one": 5, "all": 8}
WAITING_JOBS_PER_CORE = 2
POLL_SECONDS = 0.05
PROGRESS_SECONDS = 30  # The interval between progress lines when the output is not a terminal.
HUNG = "killed as hung"


class Job:
    """One program to run. Jobs with a higher @priority start first."""

    def __init__(self, name, command, *, cpu, limit, log, cwd, env, priority=0):
        self.name, self.cpu, self.limit = name, cpu, limit
        self.command = [sys.executable if Path(word).name == "python3" else word for word in command]
        self.log, self.cwd, self.env, self.priority = log, cwd, env, priority
        self.process = None
        self.needs_session_niceness = cpu in NICENESS
        self.status = None  # The exit status, or HUNG.
        self.started = self.seconds = self.cpu_seconds = self.charged_seconds = 0.0

    def start(self):
        prefix = ["nice", "-n", str(NICENESS[self.cpu])] if self.cpu in NICENESS else []
        self.status, self.started, self.charged_seconds = None, time.monotonic(), 0.0
        with open(self.log, "wb") as log:
            try:
                self.process = subprocess.Popen(
                    prefix + self.command, cwd=self.cwd, env=self.env, stdin=subprocess.DEVNULL,
                    stdout=log, stderr=subprocess.STDOUT, start_new_session=True)
            except OSError as error:
                log.write(f"cannot start {self.command[0]}: {error}\n".encode())
                self.status = 127

    def set_session_niceness(self):
        """Linux's autogroup feature gives each session an equal share of the CPU, whatever the
        niceness of its processes. Each job is a session, so the session needs a niceness too."""
        with contextlib.suppress(OSError):  # The kernel may lack the feature.
            try:
                Path(f"/proc/{self.process.pid}/autogroup").write_text(str(NICENESS[self.cpu]))
            except BlockingIOError:
                return  # Ordinary users may make ten such changes per second. The next poll retries.
        self.needs_session_niceness = False

    def poll(self, charge):
        """Count @charge seconds against the hang limit. Return whether the job has ended."""
        self.charged_seconds += charge
        if self.status is None:
            if self.needs_session_niceness:
                self.set_session_niceness()
            # Do not reap yet: until then, no other process can get the process group's ID.
            if os.waitid(os.P_PID, self.process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT):
                self.kill()
            elif self.charged_seconds > self.limit:
                self.kill()
                self.status = HUNG
        return self.status is not None

    def kill(self):
        """Kill whatever is left of the job's process group, and collect its exit status."""
        if self.status is None:
            os.killpg(self.process.pid, signal.SIGKILL)
            _, status, usage = os.wait4(self.process.pid, 0)
            self.status = self.process.returncode = os.waitstatus_to_exitcode(status)
            self.seconds = time.monotonic() - self.started
            self.cpu_seconds = usage.ru_utime + usage.ru_stime

    def tally(self):
        return tap.count(self.name, self.log.read_text(errors="replace"), self.status)

    def describe(self):
        """Return the job's name, followed by ninja's step counter if the job is a build."""
        with open(self.log, "rb") as log:
            log.seek(max(0, log.seek(0, os.SEEK_END) - 1024))
            steps = re.findall(rb"^\[(\d+/\d+)\] ", log.read(), re.M)
        return f"{self.name} {steps[-1].decode()}" if steps else self.name


class Console:
    """Prints results. Progress is one updating line on a terminal, and periodic lines otherwise."""

    def __init__(self):
        self.is_live = sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
        self.interval = 0.25 if self.is_live else PROGRESS_SECONDS
        self.started = self.shown = time.monotonic()

    def elapsed(self):
        minutes, seconds = divmod(int(time.monotonic() - self.started), 60)
        return f"{minutes}:{seconds:02}"

    def print(self, text):
        print(("\r\033[K" if self.is_live else "") + text, flush=True)

    def progress(self, describe):
        if time.monotonic() - self.shown < self.interval:
            return
        self.shown = time.monotonic()
        line = f"[{self.elapsed()}] {describe()}"
        if self.is_live:
            print(f"\r\033[K{line[:shutil.get_terminal_size().columns - 1]}", end="", flush=True)
        else:
            print(line, flush=True)


class Scheduler:
    """A queue of jobs. More jobs may be submitted while it runs."""

    def __init__(self, cores=None):
        self.cores = cores or len(os.sched_getaffinity(0))
        self.queued, self.running = [], []
        self.done_count = 0
        self.is_interrupted = False

    def submit(self, job):
        self.queued.append(job)
        self.queued.sort(key=lambda one: -one.priority)

    def can_start(self, job):
        classes = [one.cpu for one in self.running]
        if "alone" in classes:
            return False
        if job.cpu == "alone":
            return not classes and all(one.cpu == "alone" for one in self.queued)
        if job.cpu == "timed":
            return not {"waits", "timed"} & set(classes)
        if job.cpu == "waits":
            if any(one.cpu == "timed" for one in self.running + self.queued):
                return False
            return classes.count("waits") < WAITING_JOBS_PER_CORE * self.cores
        if job.cpu == "all":
            return "all" not in classes
        # One slot more than there are cores keeps them busy while a job waits for the disk.
        return classes.count("one") + classes.count("all") * self.cores <= self.cores

    def clock_rate(self):
        """Return how fast time counts against hang limits: slower on an overloaded machine."""
        return min(1.0, 2 * self.cores / max(os.getloadavg()[0], 1.0))

    def describe(self):
        total = self.done_count + len(self.running) + len(self.queued)
        names = ", ".join(job.describe() for job in self.running)
        return f"{self.done_count}/{total} programs done; running: {names}"

    def interrupt(self, *_):
        self.is_interrupted = True

    def run(self, on_done, on_poll=lambda: None):
        """Run all jobs and call on_done(job) for each. SIGINT, SIGTERM and SIGHUP kill the running
        jobs and raise KeyboardInterrupt."""
        handlers = {number: signal.signal(number, self.interrupt)
                    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
        try:
            while (self.queued or self.running) and not self.is_interrupted:
                self.step(on_done)
                on_poll()
        finally:
            for job in self.running:
                job.kill()
            for number, handler in handlers.items():
                signal.signal(number, handler)
        if self.is_interrupted:
            raise KeyboardInterrupt

    def step(self, on_done):
        for job in list(self.queued):
            if self.can_start(job):
                job.start()
                self.queued.remove(job)
                self.running.append(job)
        time.sleep(POLL_SECONDS)
        # Counting polls instead of reading the clock also ignores time spent suspended.
        charge = POLL_SECONDS * self.clock_rate()
        for job in [job for job in self.running if job.poll(charge)]:
            self.running.remove(job)
            self.done_count += 1
            on_done(job)
