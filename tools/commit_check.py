#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Check the format of commit messages (rule R65).

    tools/commit_check.py [RANGE]       default: main..HEAD, or HEAD if that range is empty
    tools/commit_check.py --stdin       check one message, for use in a commit-msg hook

The title is `component: imperative summary`, at most 72 columns, without a period. An empty line
and a body that explains the change follow. A bug fix may name the faulty commit as
`Fixes: <hash> ("title")`. The exit status is 1 if any message breaks these rules.
"""

import re
import subprocess
import sys

TITLE_COLUMNS_MAX = 72
BODY_COLUMNS_MAX = 100
# A first word with one of these endings is not an imperative, unless IMPERATIVES lists it.
NOT_IMPERATIVE = re.compile(r"(ed|ing|[^s]s)$")
IMPERATIVES = {"embed", "feed", "need", "speed", "seed", "shed", "bring", "bias", "focus", "exceed", "proceed", "string", "alias", "canvas"}
EMPTY_TITLES = re.compile(r":\s*(fix|fix typo|fix typos|update|wip|misc|cleanup|changes?)$", re.I)


def problems(message):
    """Return the list of problems in @message."""
    lines = message.rstrip("\n").split("\n")
    title, found = lines[0], []
    match = re.match(r"([a-z][a-z0-9_./, -]*): (\S+)", title)
    if len(title) > TITLE_COLUMNS_MAX:
        found.append(f"the title has {len(title)} columns: shorten it to {TITLE_COLUMNS_MAX}")
    if not match:
        found.append("the title is not 'component: imperative summary': start with the module name")
    else:
        word = match[2].lower()
        if match[2][0].isupper() and match[2][1:].islower():
            found.append(f"'{match[2]}' after the colon starts with a capital: use lowercase")
        if NOT_IMPERATIVE.search(word) and word not in IMPERATIVES and word.isalpha():
            found.append(f"'{match[2]}' is not an imperative: write 'add', not 'added' or 'adds'")
    if title.endswith("."):
        found.append("the title ends with a period: remove it")
    if EMPTY_TITLES.search(title):
        found.append("the title is too vague: say what changes and where")
    if len(lines) < 3 or lines[1].strip() or not any(line.strip() for line in lines[2:]):
        found.append("no body: add an empty line, then explain why the change is needed")
    for line in lines[2:]:
        if len(line) > BODY_COLUMNS_MAX and " " in line.strip() and "://" not in line:
            found.append(f"a line of the body has {len(line)} columns: wrap it at {BODY_COLUMNS_MAX}")
            break
    for line in lines:
        if line.startswith("Fixes:") and not re.match(r'Fixes: [0-9a-f]{7,40} \(".+"\)$', line):
            found.append('write Fixes: <hash> ("title")')
    return found


def git(*arguments):
    done = subprocess.run(["git", *arguments], capture_output=True, text=True, check=False)
    return done.stdout if done.returncode == 0 else None


def commits(wanted):
    """Return [(short hash, message)] for the commits in the range @wanted."""
    text = git("log", "--no-merges", "--format=%h%x00%B%x01", *wanted)
    if text is None:
        sys.exit("commit_check: not a git repository, or the range does not exist")
    rows = [row.strip("\n").partition("\0") for row in text.split("\1") if row.strip("\n")]
    return [(name, message) for name, _, message in rows]


def main(arguments):
    if arguments == ["--stdin"]:
        rows = [("message", sys.stdin.read())]
    elif arguments:
        rows = commits(arguments)
    else:
        ahead = git("rev-list", "--count", "main..HEAD")
        rows = commits(["main..HEAD"] if ahead and int(ahead) > 0 else ["-1"])
    has_failed = False
    for name, message in rows:
        for problem in problems(message):
            has_failed = True
            print(f"{name}: rule R65: {problem}")
    return 1 if has_failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
