# SPDX-License-Identifier: Apache-2.0
"""Tests of tools/tidy.py: a small tree passes, and each planted mistake is found."""

import tempfile
import unittest
from pathlib import Path

from tidy import rules_code, rules_docs, rules_files, rules_includes, rules_owners, rules_words
from tidy.source import Source, Tree

GROUPS = (rules_includes, rules_files, rules_code, rules_docs, rules_owners, rules_words)
SPDX = "/* SPDX-License-Identifier: Apache-2.0 */\n"
HASH_SPDX = "# SPDX-License-Identifier: Apache-2.0\n"
HEADER = (
    SPDX
    + """/*
 * wal/ring - a ring of things.
 *
 * Invariants:
 *   WAL-1  there is never more than one thing, which
 *          takes two lines to say
 */
#pragma once

#include <stdint.h>

/** Return the number of things in @ring. Borrows. */
uint32_t ring_count(const void *ring);
"""
)
CODE = (
    SPDX
    + """/*
 * wal/ring - a ring of things.
 */
#include "wal/ring.h"

#include "base/assert.h"

/* What is in an empty ring. */
enum { NOTHING = 0 };

uint32_t ring_count(const void *ring)
{
    ASSERT(ring);
    ASSERT(NOTHING == 0); /* WAL-1 */
    return NOTHING; /* "strcpy(a, b)" in a comment or a text is not a call. */
}
"""
)
TEST = (
    SPDX
    + """/*
 * Tests of wal/ring.
 */
#include "lib/case.h"

/* An empty ring has no things. */
TEST(ring_count, is_zero)
{
    CHECK(1);
}
"""
)
BASE = (
    SPDX
    + """/*
 * base/assert - assertions.
 */
#pragma once
"""
)


class Planted(unittest.TestCase):
    def setUp(self):
        holder = tempfile.TemporaryDirectory()
        self.addCleanup(holder.cleanup)
        self.root = Path(holder.name)
        self.put("src/wal/ring.h", HEADER)
        self.put("src/wal/ring.c", CODE)
        self.put("src/base/assert.h", BASE)
        self.put("src/base/README.md", "# base\n")
        self.put("src/wal/README.md", "# wal\n\n- ring.h, ring.c: a ring\n")
        self.put("src/README.md", "# map\n\n- base/\n- wal/\n")
        self.put("test/unit/wal/test_ring.c", TEST)
        self.put("meson.build", HASH_SPDX)
        self.put("README.md", "# Title\n")

    def put(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def edit(self, name, old, new):
        text = (self.root / name).read_text()
        self.assertIn(old, text)
        self.put(name, text.replace(old, new, 1))

    def add(self, text):
        """Put @text into a function of its own at the end of ring.c."""
        self.put("src/wal/ring.c", CODE + "\nstatic void more(void)\n{\n" + text + "\n}\n")

    def found(self):
        tree = Tree(self.root)
        return [str(problem) for group in GROUPS for rule in group.RULES for problem in rule(tree)]

    def finds(self, rule, part):
        problems = self.found()
        self.assertTrue(any(f"rule {rule}: " in text and part in text for text in problems), f"no '{rule} ... {part}' in {problems}")

    def test_owners(self):
        """only the owner assigns a field, but any file may raise a signal"""
        self.edit(
            "src/wal/ring.h",
            "/** Return",
            "struct ring {\n    /* Owner: other.c. */\n    struct part part;\n"
            "    bool is_due; /* Signal. */\n    int own; /* Owner: ring.c. */\n};\n\n/** Return",
        )
        self.add("    ring->is_due = true;\n    ring->own = ring->part.count == 1;")
        self.assertEqual(self.found(), [])
        for line in ("ring->is_due = false;", "ring->part.count++;", "struct part *part = &ring->part;"):
            self.add(f"    {line}")
            self.finds("R71", "other.c owns")
        self.put("src/node/a.c", "int end = hosted->partition->offset_end;\n")
        self.finds("R71", "private to src/partition")

    def test_memory_parts(self):
        """memory that the table of parts does not know"""
        self.put("src/io/memory_parts.def", 'MEMORY_PART(GONE, "gone", "gone/")\n')
        self.add("    ring->data = io_alloc(io, budget_limit(io) / 8, 1);")
        for text in "no file's path starts with src/gone/", "belongs to no part", "a fraction of the budget":
            self.finds("R72", text)

    def test_discarded_errors(self):
        """an error that a cast to void hides"""
        self.put(
            "src/wal/ring.h", HEADER + "enum pyr_err ring_grow(void);\n[[nodiscard]] int ring_sync(void);\nenum pyr_err (*flush)(void);\n"
        )
        for call in "(void)ring_grow();", "(void)ring_sync();", "(void)ring->ops.flush();", "(void)!write(1);":
            self.add(f"    {call}")
            self.finds("R74", "is dropped")
        self.add('    (void)flush();\n    (void)ring_count(ring);\n    IGNORE_ERROR(ring_grow(), "it is large enough");')
        self.assertEqual([text for text in self.found() if "R74" in text], [])

    def test_module_cycle(self):
        """modules that include each other through a third"""
        self.put("src/admin/setup/a.c", '#include "client/b.h"\n')
        self.put("src/client/b.h", '#include "kv/c.h"\n')
        self.put("src/kv/c.h", "")
        self.assertEqual([text for text in self.found() if "cycle" in text], [])
        self.put("src/kv/c.h", '#include "admin/d.h"\n')
        self.finds("R1", "client -> kv")

    def test_good_tree(self):
        """a good tree passes"""
        self.assertEqual(self.found(), [])

    def test_include_table(self):
        """an arrow that the include table lacks"""
        self.edit("src/wal/ring.c", '"base/assert.h"', '"segment/log.h"')
        self.finds("R1", "segment/log.h")

    def test_engines(self):
        """an engine includes nothing of src/cli, and the server includes no engine"""
        self.put("src/admin/backup/a.c", '#include "cli/common/session.h"\n')
        self.finds("R1", "admin/backup may not include 'cli/common/session.h'")
        self.put("src/server/a.c", '#include "admin/backup/backup.h"\n')
        self.finds("R1", "server may not include 'admin/backup/backup.h'")

    def test_unknown_module(self):
        """a module without a row"""
        self.put("src/attic/a.h", BASE)
        self.finds("R1", "attic")

    def test_partition_layers(self):
        """a subdirectory of src/partition may use lower ones, but not higher ones"""
        self.put("src/partition/log/read.c", "void log_read(void)\n{\n}\n")
        uses = ('#include "partition/log/read.h"\n', "void log_read(void);\n")
        for text in uses:
            self.put("src/partition/replica/a.c", text)
            self.assertEqual([found for found in self.found() if "rule R1: " in found], [])
        for text, name in zip(uses, ("partition/log/read.h", "log_read")):
            self.put("src/partition/shard/a.c", text)
            self.finds("R1", f"shard/ may not use '{name}'")
        self.put("src/partition/recovery/a.c", '#include "partition/lifecycle.h"\n')
        self.finds("R1", "recovery/ may not use 'partition/lifecycle.h'")
        self.put("src/partition/attic/a.h", BASE)
        self.finds("R1", "attic/ is not a known layer")

    def test_segment_layers(self):
        """src/segment itself is the lowest layer of its module"""
        self.put("src/segment/repair/scrub.c", '#include "segment/log.h"\n\nvoid scrub_run(void)\n{\n}\n')
        uses = ('#include "segment/repair/scrub.h"\n', "void scrub_run(void);\n")
        for text in uses:
            self.put("src/segment/recovery/a.c", text)
            self.assertEqual([found for found in self.found() if "rule R1: " in found], [])
        for text, name in zip(uses, ("segment/repair/scrub.h", "scrub_run")):
            self.put("src/segment/a.c", text)
            self.finds("R1", f"src/segment/ may not use '{name}'")
        self.put("src/segment/repair/a.c", '#include "segment/compaction/compact.h"\n')
        self.finds("R1", "repair/ may not use 'segment/compaction/compact.h'")

    def test_library(self):
        """a library in another library's module"""
        self.edit("src/wal/ring.h", "<stdint.h>", "<liburing.h>")
        self.finds("R1", "liburing")

    def test_sans_io(self):
        """an operating system's header in a driven module"""
        self.edit("src/wal/ring.h", "<stdint.h>", "<pthread.h>")
        self.finds("R2", "pthread.h")

    def test_include_spelling(self):
        """includes that climb, name no module, or put the own header last"""
        self.edit("src/wal/ring.c", '"base/assert.h"', '"../base/assert.h"')
        self.finds("R49", "climbs")
        self.put("src/wal/ring.c", CODE.replace('"wal/ring.h"', '"ring.h"'))
        self.finds("R49", "names no module")
        self.finds("R49", "first")

    def test_license(self):
        """a file without its license line"""
        self.put("test/unit/wal/test_ring.c", TEST.removeprefix(SPDX))
        self.finds("R7", "SPDX")
        self.put("tools/x.py", "print()\n")
        self.finds("R7", "two lines")

    def test_opening(self):
        """a test needs an opening comment; a .c file in src/ does not"""
        self.edit("src/wal/ring.c", "/*\n * wal/ring - a ring of things.\n */\n", "")
        self.assertEqual(self.found(), [])
        self.put("test/unit/wal/test_ring.c", SPDX + '#include "lib/case.h"\n')
        self.finds("R8", "no opening comment")

    def test_file_length(self):
        """a file of over 1,000 lines; one of 700 passes"""
        self.put("src/wal/ring.c", CODE + "\n" * 700)
        self.assertEqual(self.found(), [])
        self.put("src/wal/ring.c", CODE + "\n" * 1000)
        self.finds("R6", "at most 1000")

    def test_retired_words(self):
        """a retired word in an identifier, a comment, a message, a page and a file name"""
        word = rules_words.RETIRED["directory"][0]
        for text in (
            f"    int data_{word}_count;",
            f"    int open{word.title()};",
            f"    /* The {word}. */",
            f'    put("no\\n{word.upper()}");',
        ):
            self.add(text)
            self.finds("R70", f"'{word}': write directory")
        self.add(f"    int sub{word}ing;")
        self.assertEqual(self.found(), [])
        self.put("docs/page.md", f"A {word}.\n")
        self.finds("R70", "docs/page.md:1")
        self.put(f"docs/{word}.md", "Text.\n")
        self.finds("R70", "file name")

    def test_function_length(self):
        """a function of 71 lines; one of 70 passes"""
        self.add("\n".join(["    ring_count(0);"] * 67))
        self.assertEqual([text for text in self.found() if "R22" in text], [])
        self.add("\n".join(["    ring_count(0);"] * 68))
        self.finds("R22", "71 lines")

    def test_banned_calls(self):
        """calls that no one makes, and calls that the module may not make"""
        self.add("    strcpy(a, b);")
        self.finds("R38", "strcpy")
        self.add("    x = malloc(1);")
        self.finds("R36", "malloc")
        self.add('    printf("x");')
        self.finds("R35", "printf")
        self.add("    now = time(NULL);")
        self.finds("R3", "time()")
        self.add("    exit(1);")
        self.finds("R33", "exit")
        self.add("    io->free(memory);")
        self.assertEqual([text for text in self.found() if "R36" in text], [])

    def test_labels(self):
        """a label that is no failure; case labels pass"""
        self.add("out:\n    return;")
        self.finds("R34", "'out'")
        self.add("    switch (x) {\n    case A:\n    default:\n        break;\n    }")
        self.assertEqual([text for text in self.found() if "R34" in text], [])

    def test_conditional(self):
        """#if inside a function"""
        self.add("#ifdef X\n    ring_count(0);\n#endif")
        self.finds("R27", "inside more")

    def test_words(self):
        """size and len in names; foreign names pass"""
        self.add("    uint32_t buffer_len = sizeof(size_t) + info.st_size;")
        self.finds("R18", "buffer_len")
        self.assertEqual(len([text for text in self.found() if "R18" in text]), 1)

    def test_comments(self):
        """line comments, open work, comments that are no sentences"""
        self.add("    ring_count(0); // why")
        self.finds("R12", "//")
        self.add("    /* TODO later. */")
        self.finds("R11", "open work")
        self.add("    /* TODO(#12) later. */")
        self.assertEqual([text for text in self.found() if "R11" in text], [])
        self.add("    /* count the things */")
        self.finds("R12", "sentence")

    def test_nolint(self):
        """an exception from the linter without its reason"""
        self.add("    ring_count(0); /* NOLINT */")
        self.finds("R62", "reason")

    def test_invariants(self):
        """invariants that are cited nowhere, or stated twice or nowhere"""
        self.edit("src/wal/ring.c", " /* WAL-1 */", "")
        self.finds("R9", "WAL-1 is cited by no")
        self.edit("src/wal/ring.c", "a ring of things.", "a ring.\n *\n *   WAL-1  again")
        self.finds("R9", "stated before")
        self.put("src/wal/ring.c", CODE.replace("WAL-1", "WAL-2"))
        self.finds("R9", "WAL-2 is stated nowhere")

    def test_invariants_page(self):
        """an invariant of two lines is one row of the page"""
        page = rules_docs.invariants_page(Tree(self.root))
        self.assertIn("| WAL-1 | there is never more than one thing, which takes two lines to say. |", page)

    def test_prototypes(self):
        """a prototype without its comment, or with one that is not an order"""
        self.edit("src/wal/ring.h", "/** Return the number of things in @ring. Borrows. */\n", "")
        self.finds("R47", "ring_count has no")
        self.put("src/wal/ring.h", HEADER.replace("/** Return", "/** Returns"))
        self.finds("R47", "imperative")

    def test_guard(self):
        """a header without a guard"""
        self.put("src/wal/ring.h", HEADER.replace("#pragma once", ""))
        self.finds("R47", "#pragma once")

    def test_readmes(self):
        """a README that is missing, too long, or omits a file"""
        self.put("src/wal/README.md", "# wal\n")
        self.finds("R14", "does not mention ring.c")
        self.put("src/wal/README.md", "# wal\n\nring.c\n" + "\n" * 60)
        self.finds("R14", "at most 60")
        (self.root / "src/wal/README.md").unlink()
        self.finds("R14", "missing")
        self.put("src/README.md", "# map\n\n- wal/\n")
        self.finds("R14", "base/")

    def test_root(self):
        """a stray file in the root"""
        self.put("NOTES.md", "x\n")
        self.finds("R67", "root")

    def test_bench(self):
        """a benchmark without a question, and one that the list forgets"""
        self.put("bench/bench_append.c", SPDX + "/*\n * bench/bench_append - appends.\n */\n")
        self.put("bench/README.md", "# bench\n")
        self.finds("R60", "no question")
        self.finds("R60", "does not list")

    def test_architecture_names(self):
        """the architecture page names something that is gone, or in another file"""
        self.put("docs/architecture.md", "| `ring_count()` | `wal/ring.c` |\n")
        self.assertEqual([text for text in self.found() if "R73" in text], [])
        self.put("docs/architecture.md", "`ring_grow()`, `struct ring`\n| `ring_count()` | `wal/old.c` |\n")
        self.finds("R73", "'ring_grow()' is no function")
        self.finds("R73", "'struct ring' does not occur")
        self.finds("R73", "'wal/old.c' is no file")
        self.finds("R73", "but in wal/ring.c")

    def test_claims(self):
        """a number in README.md without its benchmark"""
        self.put("README.md", "# Title\n\nIt writes 300,000 records/s.\n")
        self.finds("R67", "300,000")
        self.put("README.md", "# Title\n\nIt writes 300,000 records/s ([how](bench/README.md)).\n")
        self.assertEqual([text for text in self.found() if "R67" in text], [])


class Parsing(unittest.TestCase):
    def test_code_without_comments(self):
        """comments and texts are blanked, lines stay"""
        source = Source("src/wal/a.c", 'a /* x\ny */ "q\\"r" b\n')
        self.assertEqual(source.code, 'a     \n     "    " b\n')

    def test_functions(self):
        """functions are found over several lines, structs are not"""
        text = "struct a\n{\n};\n\nstatic int go(int a,\n              int b)\n{\n    return a;\n}\n"
        functions = [function for function in Source("src/wal/a.c", text).functions]
        self.assertEqual([(one.name, one.is_static, one.line_count()) for one in functions], [("go", True, 5)])
