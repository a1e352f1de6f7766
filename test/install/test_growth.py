# SPDX-License-Identifier: Apache-2.0
"""Run a program that was compiled for the baseline of the C API with a library whose structs have grown."""

import os
import re
import shlex
import shutil
import sys

from shared import BUILD, C99, HEADER, ROOT, Case

sys.path.insert(0, str(ROOT / "test" / "harness"))
import harness

SONAME = "libpyralog.so.1"
GROWABLE = re.findall(r"^struct pyr_(\w+) \{\n(?:    .*\n)*?    uint64_t reserved\[", HEADER, re.M)
# The structs of the unstable API, which the old program cannot use.
UNSTABLE = {"arrow_options", "profile_options", "sql_options"}
# The library never writes to these structs in the program's memory: the library allocates the first, and the program fills the others.
NOT_FILLED = {"kv_names", "repair_options", "kv_range", "kv_read_options", "kv_change", "kv_options", "log_options", "store_options"}
NOT_FILLED |= {"append", "config", "client_options", "consumer_options", "group_options", "producer_options", "topic_options"}
NOT_FILLED |= {"compaction", "kv_index"}
# The modules that implement the stable API.
MODULES = ("embed", "client")
# The start of an initializer or a compound literal of a struct that the library fills.
INITIALIZER = re.compile(rf"struct pyr_(?:{'|'.join(set(GROWABLE) - UNSTABLE - NOT_FILLED)})(?: \w+ = |\))\{{(?=\s*\.)")

# A function that returns counters, up to its closing brace.
STAT_FUNCTION = re.compile(r"^void pyr_(?:client|producer|consumer)_stat\(.*?\n(?=\})", re.M | re.S)


def add_field(header):
    """Add a field to each struct that can grow, as CONTRIBUTING.md says."""
    return re.sub(r"uint64_t reserved\[(\d+)\];", lambda old: f"uint64_t added; uint64_t reserved[{int(old[1]) - 1}];", header)


def set_field(source):
    """Make the library set the new field in all defaults and results."""
    source = source.replace("struct repair repair = {", "struct repair repair = {.result.added = 1, ")
    source = STAT_FUNCTION.sub(r"\g<0>ret_stat->added = 1;\n", source)
    return INITIALIZER.sub(r"\g<0>.added = 1, ", source)


class Growth(Case):
    def build_grown_library(self):
        """Return a directory with a library in which MODULES are compiled with the new field."""
        tree = self.directory / "grown"
        shutil.copytree(ROOT / "include", tree / "include")
        for path in tree.rglob("*.h"):
            path.write_text(add_field(path.read_text()))
        for module in MODULES:
            sources = [path for path in (ROOT / "src" / module).rglob("*.c") if path.name != "http_auth.c"]  # Only the programs have that.
            for number, path in enumerate(sources):
                (tree / f"{module}_{number}_{path.name}").write_text(set_field(path.read_text()))
        self.run_program(
            [
                *shlex.split(self.run_program([ROOT / "tools" / "compiler.sh"])),
                "-std=c2x",
                "-c",
                "-w",
                "-fPIC",
                "-fvisibility=hidden",
                "-D_GNU_SOURCE",
                '-DPYR_VERSION="grown"',
                '-DEMBED_COMPILER=""',
                '-DEMBED_LIBRARIES=""',
                "-Iinclude",
                f"-I{ROOT / 'src'}",
                f"-I{BUILD / 'src'}",
                *tree.glob("*.c"),
            ],
            cwd=tree,
        )
        # Link as the build does, with these objects in place of the modules' archives.
        words = shlex.split(self.run_program(["ninja", "-C", BUILD, "-t", "commands", "-s", f"src/lib/{SONAME}"]))
        words[words.index("-o") + 1] = tree / SONAME
        archives = [f"src/{module}/lib{module}.a" for module in MODULES]
        first = words.index(archives[0])
        words[first:first] = tree.glob("*.o")
        self.run_program([word for word in words if word not in archives], cwd=BUILD)
        return tree

    def test_old_program_runs_with_grown_structs(self):
        """growth: a compiled program runs unchanged with a library that has a new field in each options and result struct"""
        shutil.copy(ROOT / "src/lib/pyralog.abi", self.directory / "pyralog.h")
        program, library = self.directory / "old_program", BUILD / "src" / "lib"
        self.run_program([*C99, f"-I{self.directory}", ROOT / "test/install/old_program.c", "-o", program, f"-L{library}", "-lpyralog"])
        libraries = {"unused": library, "used": self.build_grown_library()}
        cluster = harness.Cluster(1, with_proxy=False)
        self.addCleanup(cluster.close)
        cluster.start()
        self.run_program(cluster.command("topic", "create", "orders"))
        for state, directory in libraries.items():
            output = self.run_program(
                [program, self.directory / state, cluster.nodes[1].client], env=os.environ | {"LD_LIBRARY_PATH": str(directory)}
            )
            self.assertEqual(sorted(output.splitlines()), sorted(f"{name}: {state}" for name in set(GROWABLE) - UNSTABLE - NOT_FILLED))
