#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Generate the man pages. The build runs this script.

    generate.py VERSION DIR/man1 PROGRAM...    a page for each program and command, from its --help
    generate.py VERSION DIR/man3 HEADER...     a page for each public header, and a link for each function

To change a page, change the help text or the header's comment. In a comment, a paragraph that is indented by four
spaces is code, lines that are indented by two are a list, and "-- Title --" starts a subsection.
"""

import re
import shutil
import subprocess
import sys
import textwrap
from pathlib import Path

COMMENT = r"/\*(?:(?!\*/).)*\*/"
# A top-level comment, and the declaration or the macros that directly follow it. Either can be missing.
ITEM = re.compile(
    rf"^(?P<comment>{COMMENT}\n)?"
    r"(?P<code>(?:struct|enum) \w+ \{.*?\n\};|(?:PYR_API|typedef) [^;]*;|(?:#define PYR_[^\n]*\n)+)?",
    re.M | re.S,
)
# A field or an enum constant, with its comment above it or beside it.
MEMBER = re.compile(rf"\s*({COMMENT})?\s*(\w[^/]*?)[;,](?: +({COMMENT}))?\n", re.S)


def escape(text):
    text = text.replace("\\", r"\e").replace("-", r"\-").replace("'", r"\(aq")
    return re.sub(r"^\.", r"\\&.", text, flags=re.M)


def bold(text):
    return rf"\fB{escape(' '.join(text.split()))}\fR"


def prose(text):
    """Return filled text, with parameters in italics and public names in bold."""
    text = escape(" ".join(text.split()))
    text = re.sub(r"\B@(\w+)|`([^`]+)`", r"\\fI\1\2\\fR", text)
    return re.sub(r"\b(?:pyr|PYR)_\w+", r"\\fB\g<0>\\fR", text)


def verbatim(text):
    return [".EX", escape(textwrap.dedent(text).strip("\n")), ".EE"]


def list_items(text):
    """Return (term, description) for each item of a two-column list that is indented by two spaces."""
    items = re.findall(r"^  (-(?= )|\S+(?: \S+)*)(.*(?:\n {3,}.*)*)", text, re.M)
    return [(term, description.strip()) for term, description in items]


def tagged_list(items):
    lines = []
    for term, description in items:
        lines += [r".IP \(bu 2"] if term == "-" else [".TP", bold(term)]
        lines.append(prose(description) or r"\&")
    return lines


def write_page(path, version, summary, body, related):
    lines = [
        f'.TH {path.stem.upper()} {path.suffix[1:]} "" "Pyralog {version}" "Pyralog Manual"',
        ".nr HY 0",
        ".nh",
        ".ad l",
        ".SH NAME",
        rf"{escape(path.stem)} \- {escape(summary)}",
        *body,
        ".SH SEE ALSO",
        escape(", ".join(related)),
    ]
    # A heading already starts a paragraph.
    path.write_text(re.sub(r"^(\.S[HS] .*\n)\.PP\n", r"\1", "\n".join(lines) + "\n", flags=re.M))


def command_page(directory, version, words, related):
    """Write the page of the command @words, and return the commands that its help lists."""
    lists_all = [Path(word).name for word in words] == ["pyralog"]  # Its --help has only the common commands.
    text = subprocess.run([*words, *(["help", "all"] if lists_all else ["--help"])], stdout=subprocess.PIPE, text=True, check=True).stdout
    title, *blocks = text.strip().split("\n\n")
    command, summary = title.split(" - ", 1)
    name = command.replace(" ", "-")
    body, commands = [], []
    for block in blocks:
        heading, _, content = block.partition(":\n")
        if block.startswith(" ") or not content:
            if ".SH DESCRIPTION" not in body and not commands:
                body.append(".SH DESCRIPTION")
            body += [".PP", prose(block)]
        elif heading == "Usage":
            body += [".SH SYNOPSIS", "\n.br\n".join(map(bold, content.splitlines()))]
        elif heading == "Examples":
            body += [".SH EXAMPLES", *verbatim(content)]
        elif heading == "Commands":
            commands = list_items(content)
            body += [".SH COMMANDS", *tagged_list((f"{name}-{term.replace(' ', '-')}(1)", about) for term, about in commands)]
        elif heading in ("Options", "Exit status"):
            body += [f".SH {heading.upper()}", *tagged_list(list_items(content))]
        else:
            body += [f".SS {prose(heading)}", *tagged_list(list_items(content))]
    write_page(directory / f"{name}.1", version, summary, body, [page for page in related if page != f"{name}(1)"])
    return [term for term, _ in commands]


def comment_text(comment):
    return re.sub(r"^/\*+ ?|\s*\*/\s*$|^ +\* ?", "", comment, flags=re.M).strip("\n")


def paragraphs(text):
    lines = []
    for paragraph in filter(None, text.split("\n\n")):
        if title := re.fullmatch(r"-- (.*) --", paragraph):
            lines.append(f".SS {title[1]}")
        elif paragraph.startswith("    "):
            lines += [".PP", ".RS 4", *verbatim(paragraph), ".RE"]
        else:
            if introduction := re.split(r"^  ", paragraph, flags=re.M)[0]:
                lines += [".PP", prose(introduction)]
            lines += tagged_list(list_items(paragraph))
    return lines


def declaration(code, text):
    """Return the entry of a function, type or macro, which the comment @text describes."""
    head, _, members = re.sub(r"PYR_API |(?<=\()\s+", "", code).partition(" {")
    heads = head.splitlines() if head.startswith("#") else [head]
    description = paragraphs(text)[1:]
    description += tagged_list(
        (member, f"{comment_text(above)} {comment_text(beside)}") for above, member, beside in MEMBER.findall(members)
    )
    return [".PP", "\n.br\n".join(map(bold, heads)), ".RS 4", *description, ".RE"]


def page_name(header):
    return header.stem if header.stem == "pyralog" else f"pyr_{header.stem}"


def header_items(header):
    """Return the pairs of comment and code in @header, without the mark for the compiler on enum pyr_err."""
    text = re.sub(rf"{COMMENT}\n#if defined\(__clang__\).*?#endif\n|__extension__ |PYR_NODISCARD ", "", header.read_text(), flags=re.S)
    return filter(any, ITEM.findall(text))


def header_page(directory, version, header, related):
    _license, (opening, _), *items = header_items(header)
    summary, _, overview = comment_text(opening).partition("\n\n")
    name = page_name(header)
    body = [
        ".SH SYNOPSIS",
        bold("#include <pyralog.h>"),
        ".PP",
        prose("Compile and link with `pkg-config --cflags --libs pyralog`."),
        ".SH DESCRIPTION",
        *paragraphs(overview),
    ]
    for comment, code in items:
        text = comment_text(comment)
        if not code or text.startswith("--"):
            body += paragraphs(text)
            text = ""
        if code and "__attribute__" not in code:
            body += declaration(code, text)
        if function := re.match(r"PYR_API [^(]*?(\w+)\(", code):
            (directory / f"{function[1]}.3").write_text(f".so man3/{name}.3\n")
    summary = " ".join(summary.split()).rstrip(".")
    write_page(directory / f"{name}.3", version, summary, body, [page for page in related if page != f"{name}(3)"])


def main():
    version = sys.argv[1]
    directory, *sources = (Path(word).absolute() for word in sys.argv[2:])
    if directory.name not in ("man1", "man3"):
        sys.exit(__doc__)
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    for source in sources:
        if directory.name == "man3":
            header_page(directory, version, source, ["pyralog(1)", *(f"{page_name(header)}(3)" for header in sources)])
        else:
            related = [*(f"{program.name}(1)" for program in sources), "pyralog(3)", "pyralog-protocol(7)"]
            for command in command_page(directory, version, [source], related):
                command_page(directory, version, [source, *command.split()], [f"{source.name}(1)"])


if __name__ == "__main__":
    main()
