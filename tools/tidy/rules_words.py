# SPDX-License-Identifier: Apache-2.0
"""Retired words: private terms that the project once used in place of the field's words."""

import fnmatch
import re

from .source import Problem

# The word to use, and the retired words that it replaces.
RETIRED = {
    "broker shard": ["station", "stations"],
    "metadata manager": ["office"],
    "message": ["letter", "letters"],
    "relaxed acknowledgement": ["haste", "hasty"],
    "repair": ["mend", "mends", "mended", "mending"],
    "state or apply": ["fold", "folds", "folded"],
    "force reconfigure": ["bury", "buried", "burial"],
    "non-member or orphan": ["stranger", "strangers"],
    "group leader": ["chief"],
    "workers": ["crew"],
    "dev cluster": ["ensemble"],
    "cluster simulator": ["town"],
    "cluster fuzzer": ["storm", "storms"],
    "again": ["anew"],
    "the subject's name": ["whoever"],
    "directory": ["folder", "folders"],
    "WAL": ["journal", "journals", "journalled"],
    "I/O interface": ["seam"],
    "space or module": ["room", "rooms"],
}
REPLACEMENT = {word: better for better, words in RETIRED.items() for word in words}
DEAD_LETTER = r"(?i)dead[-_ ]?letters?"  # Kafka's term, also in file names.
# (path pattern, text in which the word has its ordinary meaning)
EXCEPTIONS = [
    ("*", r"systemd(?:'s)? journal|file system(?:'s)? journal"),
    ("*", r"(?:ASCII|case|lowercase|uppercase) letters?|letters, (?:digits|\"$)|letter-spacing"),
    ("bench/tables/peer_sqlite.c", r"journal_mode"),
    ("*", DEAD_LETTER),
]
SKIPPED = ("tools/tidy/rules_words.py", "LICENSE", "test/fuzz/corpus/*", "*.gz", "*__pycache__*")
WORD = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")


def retired_in(text):
    """Return the retired words in @text, also those inside snake_case and CamelCase names."""
    words = WORD.findall(re.sub(r"\\f[BIRP]|\\[nt]", " ", text))
    return sorted({word.lower() for word in words} & REPLACEMENT.keys())


def retired_words(tree):
    """R70: no retired word in names, comments, messages or documentation."""
    tops = [path for path in tree.root.iterdir() if path.name not in (".git", "build")]
    for path in sorted(path for top in tops for path in (top, *top.rglob("*"))):
        name = path.relative_to(tree.root).as_posix()
        if not path.is_file() or path.is_symlink() or any(fnmatch.fnmatch(name, skip) for skip in SKIPPED):
            continue
        for word in retired_in(re.sub(DEAD_LETTER, "", name)):
            yield Problem(name, 1, "R70", f"'{word}' in the file name: write {REPLACEMENT[word]}")
        text = path.read_text(errors="replace")
        for pattern, allowed in EXCEPTIONS:
            if fnmatch.fnmatch(name, pattern):
                text = re.sub(allowed, "", text, flags=re.M)
        if not retired_in(text):
            continue
        for number, line in enumerate(text.split("\n"), 1):
            for word in retired_in(line):
                yield Problem(name, number, "R70", f"'{word}': write {REPLACEMENT[word]}")


RULES = [retired_words]
