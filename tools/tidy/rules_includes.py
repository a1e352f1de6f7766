# SPDX-License-Identifier: Apache-2.0
"""Which module may include what: the project's modules, the system's headers, the libraries."""

import collections
import graphlib
import re
from pathlib import Path

from .source import ENGINES, Problem, component_of

FEATURES = re.findall(r"^FEATURE\((\w+)\)", (Path(__file__).parents[2] / "src/features/features.def").read_text(), re.M)

# R1. Each module and the modules it may include, by the layers of src/README.md.
_FOUNDATIONS = ["base", "record", "wire", "config", "io", "security", "assign", "stats", "trace", "profile"]
_NETWORK = ["transport", "objstore"]  # These foundations use sockets, so simulated code must not know them.
_LOG = _FOUNDATIONS + ["quorum", "wal", "segment", "replication", "partition", "kv"]
_NODE = _LOG + ["metadata", "node"]
_FEATURES = _NODE + ["coordinator", "features"] + FEATURES
_DECODING = ["schema/codec", "schema/client"]
_ADMIN = _LOG + _NETWORK + ["metadata", "settings", "client", "embed", "admin"]
MAY_INCLUDE = {
    # Foundations
    "base": [],
    "record": ["base"],
    "assign": ["base"],
    "wire": ["base", "record"],
    "config": ["base"],
    "io": ["base"],
    "stats": ["base", "io"],
    "trace": ["base", "io", "wire"],
    "profile": ["base", "io"],
    "security": ["base", "wire"],
    "transport": ["base", "wire", "io", "security"],
    "objstore": ["base", "io", "security", "transport"],
    # Log
    "quorum": ["base"],
    "wal": ["base", "io", "stats"],
    "segment": ["base", "record", "io"],
    "replication": ["base", "record", "quorum"],
    "partition": _FOUNDATIONS + ["quorum", "wal", "segment", "replication"],
    "kv": _LOG,
    # Node
    "metadata": _LOG,
    "settings": ["base", "config", "metadata"],
    "node": _NODE,
    # Features. Each may use those in earlier rows of features.def.
    "coordinator": _NODE,
    **{name: _NODE + ["coordinator"] + FEATURES[:index] + ["schema/codec"] * (name == "schema") for index, name in enumerate(FEATURES)},
    "features": ["node"],
    # Schemas. Only host/ runs on a shard.
    "schema/codec": ["base", "record", "io"],
    "schema/parse": ["base", "io", "schema/codec"],
    "schema/client": ["base", "record", "security", "transport", "metadata", "client", "schema/codec"],
    # Libraries. client/table merges scans in the key order of kv, and embed passes calls on served tables to it.
    "client": ["base", "record", "assign", "wire", "security", "transport", "io", "trace", "kv"],
    "embed": _LOG + ["client"],
    # Services
    "sql": ["base", "wire", "io", "trace", "client", "embed", "kv", *_DECODING],
    "arrow": ["base", "io", "client", "embed", *_DECODING],
    # An engine reports through admin/engine.h, and no part of src/admin may include src/cli.
    "admin": _LOG + ["transport", "metadata", "client"],
    "admin/attach": _ADMIN + ["tier", "admin/import"],
    "admin/backup": _ADMIN + ["admin/import", "schema/codec"],
    "admin/deploy": _ADMIN + ["schema/parse", *_DECODING],
    "admin/forward": _ADMIN + ["admin/kafka", *_DECODING],
    "admin/import": _ADMIN + _DECODING,
    "admin/inspect": _ADMIN + ["node"],
    "admin/kafka": ["base"],
    "admin/migrate": _ADMIN + ["admin/import", "admin/kafka", *_DECODING],
    "admin/rebalance": _ADMIN,
    "admin/setup": _ADMIN,
    # Server. Its HTTP API is a client of the cluster.
    "protocol": _FEATURES + ["transport"],
    "protocol/http": ["base", "record", "wire", "io", "security", "transport", "client", "embed", "admin", "protocol", *_DECODING],
    "protocol/registry": ["base", "io", "security", "metadata", "node", "client", "protocol", "schema/parse", *_DECODING],
    "console": ["base", "protocol"],
    "server": _FEATURES + _NETWORK + ["settings", "client", "embed", "admin", "console", "protocol"],
    # Tools
    "load": _ADMIN + ["server", "cli"],  # It shares cli/common: argument parsing and formatting.
    "cli": _ADMIN + ENGINES + ["protocol", "server", "sim", "sql", "schema/parse", *_DECODING],
}

# R1. The subdirectories of a module, lowest first (see its README.md). Each may use only those before
# it. The empty name stands for the files in the module's own directory.
LAYERS = {
    "segment": ["", "repair", "compaction", "recovery"],
    "partition": ["cache", "datadir", "state", "shard", "log", "replica", "cleanup", "recovery", "offline", ""],
    "node": ["shard", "peer", "service", "feature", "data", "replica", "controller", ""],
    "server": ["process", "connection", "http", ""],
}
# The headers that every layer may include. node/internal.h joins the state that all layers declare.
SHARED_HEADERS = {
    "partition/partition_limits.h",
    "node/node_limits.h",
    "node/internal.h",
    "server/server_limits.h",
    "server/connection/channel_limits.h",
}

# R2. The C library's headers that touch nothing outside the program; what some of them hold besides
# (the heap, exit) is among the banned calls of rules_code.py.
PURE_HEADERS = {
    "stdarg.h",
    "stdckdint.h",
    "stddef.h",
    "stdint.h",
    "inttypes.h",
    "limits.h",
    "string.h",
    "float.h",
    "math.h",
    "ctype.h",
    "stdlib.h",
}
# A driven module also reads the errno values that io returns, and formats text.
DRIVEN_HEADERS = PURE_HEADERS | {"errno.h", "stdio.h", "stdatomic.h"}
# base implements what the others build on; still nothing of the operating system.
BASE_HEADERS = DRIVEN_HEADERS | {"arm_acle.h", "sys/auxv.h", "cpuid.h", "immintrin.h", "nmmintrin.h", "x86intrin.h"}
HEADERS_OF_MODULE = {
    "record": PURE_HEADERS | {"stdio.h"},
    "quorum": PURE_HEADERS,
    "replication": PURE_HEADERS,
    "assign": PURE_HEADERS,
    "wire": PURE_HEADERS | {"stdio.h"},
    "segment": DRIVEN_HEADERS,
    "wal": DRIVEN_HEADERS,
    "partition": DRIVEN_HEADERS,
    "stats": DRIVEN_HEADERS,
    "kv": DRIVEN_HEADERS,
    "metadata": DRIVEN_HEADERS,
    "node": DRIVEN_HEADERS,
    "schema/codec": DRIVEN_HEADERS,
    "protocol": DRIVEN_HEADERS | {"setjmp.h"},  # See decision 0031.
    "base": BASE_HEADERS,
    **{name: DRIVEN_HEADERS for name in FEATURES + ["coordinator"]},
}

# The libraries and the modules that may know them. A key that ends in / stands for a directory.
LIBRARY_MODULES = {
    "pcre2.h": ["group", "schema/parse"],
    "xxhash.h": ["base"],
    "isa-l.h": ["base"],
    "isa-l/": ["base", "record"],
    "lz4.h": ["record", "wal"],
    "lz4frame.h": ["record"],
    "lz4hc.h": ["record"],
    "zlib.h": ["record", "profile", "cli"],
    "zstd.h": ["record"],
    "zstd_errors.h": ["record"],
    "snappy-c.h": ["record"],
    "cjson/": ["admin", "admin/backup", "protocol/http", "cli", "load", "security", "objstore"],
    "liburing.h": ["io"],
    "liburing/": ["io"],
    "nng/": ["transport"],
    "sqlite3ext.h": ["sql"],
    "curl/": ["transport"],
    "librdkafka/": ["admin/kafka"],
    "microhttpd.h": ["server"],
    "openssl/": ["security"],
}


def library_of(name):
    for key in LIBRARY_MODULES:
        if name == key or (key.endswith("/") and name.startswith(key)):
            return key
    return None


def include_table(tree):
    """R1: the include graph is a table."""
    for source in tree.under("src"):
        module = source.component()
        if module not in MAY_INCLUDE:
            yield Problem(
                source.path,
                1,
                "R1",
                f"src/{module}/ is no module of the include table, give it a row in src/README.md and in tools/tidy/rules_includes.py",
            )
            continue
        allowed = set(MAY_INCLUDE[module]) | {module}
        for line, name, is_system in source.includes():
            target = component_of(name) if name.startswith(("admin/", "schema/")) else name.split("/")[0]
            if is_system or target in ("pyralog.h", "pyralog") or target in allowed:
                continue
            yield Problem(
                source.path,
                line,
                "R1",
                f"{module} may not include '{name}', only {', '.join(sorted(allowed))}: move the call up or the type down",
            )


def module_cycles(tree):
    """R1: no modules include each other in a cycle, whatever the table allows. A module is a whole directory of src/."""
    modules, included = set(tree.modules()), collections.defaultdict(dict)
    for source in tree.under("src"):
        for line, name, is_system in source.includes():
            target = name.split("/")[0]
            if not is_system and target in modules - {source.module()}:
                included[source.module()].setdefault(target, (source.path, line))
    try:
        graphlib.TopologicalSorter(included).prepare()
    except graphlib.CycleError as error:
        cycle = error.args[1][::-1]
        message = f"modules include each other in a cycle, {' -> '.join(cycle)}: move what they share down"
        yield Problem(*included[cycle[0]][cycle[1]], "R1", message)


def feature_rules(tree):
    """R1: only a feature's host/ directory knows the node, and it starts requests only in tasks."""
    for source in tree.under(*(f"src/{name}" for name in FEATURES)):
        for line, name, _ in source.includes():
            if "/host/" not in source.path and re.match(r"node/|\w+/host\b", name):
                yield Problem(source.path, line, "R1", f"'{name}' belongs to a running node: move this code to src/{source.module()}/host/")
        for match in re.finditer(r"\b(io_job_start|object_store_start|leader_call_\w+|hosted_read|hosted_pin)\(", source.code):
            yield Problem(
                source.path,
                source.line_of(match.start()),
                "R1",
                f"a feature does not use '{match[0]}': start the request from a task (node/feature/task.h)",
            )


def layer_of(path):
    """Return "log" for src/partition/log/read.c and "" for src/partition/open.c."""
    return "/".join(path.split("/")[2:-1])


def layer_uses(source, defined_in):
    """Yield (line, name, layer) for each header and function of its module that @source uses."""
    for line, name, _ in source.includes():
        if name.startswith(f"{source.module()}/") and name not in SHARED_HEADERS:
            yield line, name, layer_of(f"src/{name}")
    # Function names are checked too, because a prototype can come from a shared header. A name that
    # follows "=" is a function pointer.
    local = {function.name for function in source.functions}
    for match in re.finditer(r"(?<![\w.>])(\w+)\(|= (\w+)[,;}]", source.code):
        name = match[1] or match[2]
        if name in defined_in and name not in local:
            yield source.line_of(match.start()), name, defined_in[name]


def layers(tree):
    """R1: a subdirectory of a layered module includes, calls and declares nothing of a higher one."""
    for module, order in LAYERS.items():
        sources = tree.under(f"src/{module}")
        defined_in = {function.name: layer_of(source.path) for source in sources for function in source.functions if not function.is_static}
        for source in sources:
            layer = layer_of(source.path)
            if layer not in order:
                yield Problem(
                    source.path, 1, "R1", f"src/{module}/{layer}/ is not a known layer: add it to LAYERS in tools/tidy/rules_includes.py"
                )
                continue
            for line, name, target in layer_uses(source, defined_in):
                if target in order[order.index(layer) + 1 :]:
                    yield Problem(
                        source.path,
                        line,
                        "R1",
                        f"{Path(source.path).parent}/ may not use "
                        f"'{name}' from the higher layer src/{module}/{target}: move the "
                        "caller up or the callee down",
                    )


def library_modules(tree):
    """R1: libraries have modules too."""
    for source in tree.under("src"):
        for line, name, is_system in source.includes():
            library = library_of(name) if is_system else None
            if library and source.component() not in LIBRARY_MODULES[library]:
                yield Problem(
                    source.path, line, "R1", f"<{name}> belongs to {', '.join(LIBRARY_MODULES[library])}: call through that module"
                )


def sans_io(tree):
    """R2: pure and driven modules know no operating system."""
    for source in tree.under("src"):
        allowed = HEADERS_OF_MODULE.get(source.component())
        for line, name, is_system in source.includes():
            if allowed is not None and is_system and name not in allowed and not library_of(name):
                yield Problem(source.path, line, "R2", f"<{name}> is outside what src/{source.module()} may know: go through io/io.h")


def spelling(tree):
    """R49: includes are from the root, the file's own header first."""
    for source in tree.sources.values():
        includes = list(source.includes())
        for line, name, is_system in includes:
            if ".." in name.split("/"):
                yield Problem(source.path, line, "R49", f"'{name}' climbs: include from the root")
            elif source.module() and not is_system and "/" not in name and name != "pyralog.h":
                yield Problem(source.path, line, "R49", f"'{name}' names no module: write \"{source.module()}/{name}\"")
        own = f"{source.include_stem()}.h"
        if source.module() and source.path.endswith(".c") and f"src/{own}" in tree.sources:
            if not includes or includes[0][1] != own:
                yield Problem(source.path, 1, "R49", f'include "{own}" first')


RULES = [include_table, module_cycles, feature_rules, layers, library_modules, sans_io, spelling]
