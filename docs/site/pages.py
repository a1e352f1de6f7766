# SPDX-License-Identifier: Apache-2.0
"""Collect the pages of the site, and its navigation.

The documentation is written to be read in the repository, so it links to source files and directories. The site gets a page under
source/ for each of those, and therefore needs no repository or network.
"""

import os
import re
from pathlib import Path

import references

ROOT = Path(__file__).resolve().parent.parent.parent
DOCS = ROOT / "docs"
SOURCE = "source"
IMAGE_SUFFIXES = {".png", ".svg"}
LANGUAGES = {".c": "c", ".h": "c", ".def": "c", ".py": "python", ".sh": "sh", ".yml": "yaml", ".yaml": "yaml", ".sql": "sql"}
# Code, which is left alone, or the target of a link within the repository.
CODE_OR_LINK = re.compile(r"^ *```.*?^ *```$|`[^`\n]*`|\]\((?!\w+:)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)", re.M | re.S)
LINK = re.compile(r"\[([^\]]+)\]\(([^)#]+)\)")
LIST_MARKER = re.compile(r"(?:[-*]|\d+\.) +")


def name_of(path):
    """Return the name in the site of the file or directory @path."""
    if path.is_dir():
        path = path / "README.md"
    name = path.relative_to(DOCS) if path.is_relative_to(DOCS) else SOURCE / path.relative_to(ROOT)
    name = name.as_posix().replace("/.", "/")  # MkDocs leaves out hidden files.
    return name if path.suffix in {".md", *IMAGE_SUFFIXES} else f"{name}.md"


def title_of(path):
    return path.read_text().partition("\n")[0].removeprefix("# ").replace("`", "")


def markdown_of(path):
    """Return the page for a Markdown file, another text file, or a directory without a README."""
    if path.suffix == ".md":
        return path.read_text()
    title = path.relative_to(ROOT).as_posix()
    if path.is_file():
        return f"# `{title}`\n\n``````{LANGUAGES.get(path.suffix, 'text')}\n{path.read_text().rstrip()}\n``````\n"
    entries = [entry for entry in sorted(path.iterdir()) if entry.name != "__pycache__"]
    items = [f"- [{title_of(entry) if entry.suffix == '.md' else f'`{entry.name}`'}]({entry.name})\n" for entry in entries]
    return f"# `{title}`\n\n{''.join(items)}"


def adapt_tables(text):
    """Remove the backslash that GitHub needs before a bar in the code of a table cell. MkDocs would show it."""

    def adapt_row(row):
        return re.sub(r"`[^`]*`", lambda code: code[0].replace(r"\|", "|"), row[0])

    return re.sub(r"^\|.*", adapt_row, text, flags=re.M)


def adapt_lists(text):
    """Convert GitHub's lists to those of MkDocs, which need four spaces for each level, and a blank line before each item."""
    lines, widths, is_fenced = [], [], False  # The widths are the indentations of the open items' contents.
    for line in text.split("\n"):
        content = line.lstrip(" ")
        indent = len(line) - len(content)
        if not content:
            lines.append("")
            continue
        open_count = len(widths)
        is_lazy = lines[-1:] != [""] and not LIST_MARKER.match(content) and not content.startswith(("#", "```"))
        if not is_fenced and not is_lazy:
            widths = [width for width in widths if width <= indent]
        extra = max(0, indent - (widths[-1] if widths else 0))
        marker = LIST_MARKER.match(content) if extra < 4 and not is_fenced else None
        if marker and lines[-1:] != [""] and (open_count != len(widths) + 1 or has_block(lines, len(widths))):
            lines.append("")
        lines.append(" " * (4 * len(widths) + (0 if marker else extra)) + content)
        if marker:
            widths.append(indent + marker.end())
        if content.startswith("```"):
            is_fenced = not is_fenced
    return "\n".join(lines)


def has_block(lines, level):
    """Return whether the list item at @level, with which @lines end, contains a blank line."""
    for line in reversed(lines):
        if not line or LIST_MARKER.match(line, 4 * level):
            return not line
    return False


class Site:
    """`files` has the contents of the site's source files by name, and `problems` the links whose targets do not exist."""

    def __init__(self, programs):
        self.files, self.problems, self.children = {}, [], {}
        self.pending = sorted(DOCS.rglob("*.md"))
        while self.pending:
            self.add(self.pending.pop())
        self.files["site/style.css"] = (DOCS / "site/style.css").read_bytes()
        self.add_reference("commands", *references.commands(programs))
        self.add_reference("c-api", *references.c_api([ROOT / "include/pyralog.h", *sorted(ROOT.glob("include/pyralog/*.h"))]))
        self.add_reference("http-api", *references.http_api(ROOT / "src/protocol/http/openapi.json"))

    def add(self, path):
        if (path / "README.md").exists():
            path = path / "README.md"
        name = name_of(path)
        if name in self.files:
            return
        if path.suffix in IMAGE_SUFFIXES:
            self.files[name] = path.read_bytes()
        elif path.is_dir() or path.suffix == ".md":
            text = CODE_OR_LINK.sub(lambda match: self.follow_link(path, match), markdown_of(path))
            self.files[name] = adapt_lists(adapt_tables(text)).encode()
        else:
            self.files[name] = markdown_of(path).encode()

    def follow_link(self, path, match):
        """Return the link @match on the page @path as the site needs it, and queue its target."""
        if not match["path"]:
            return match[0]
        target = ((path if path.is_dir() else path.parent) / match["path"]).resolve()
        if not target.exists() or not target.is_relative_to(ROOT):
            self.problems.append(f"{path.relative_to(ROOT)}: the link target {match['path']} does not exist")
            return match[0]
        self.pending.append(target)
        return f"]({os.path.relpath(name_of(target), Path(name_of(path)).parent)}{match['anchor'] or ''})"

    def add_reference(self, name, index, pages):
        self.files[f"reference/{name}.md"] += f"\n{index}".encode()
        for title, text in pages.items():
            child = f"reference/{name}/{title.lower()}.md"
            self.files[child] = text.encode()
            self.children.setdefault(f"reference/{name}.md", []).append({title: child})

    def navigation_entry(self, text, target):
        path = (DOCS / target).resolve()
        name = name_of(path)
        children = self.children.get(name)
        if path.is_dir():
            children = [{title_of(page): name_of(page)} for page in sorted(path.glob("*.md")) if page.name != "README.md"]
        return {text[0].upper() + text[1:]: [{"Overview": name}, *children] if children else name}

    def navigation(self):
        """Return the navigation for MkDocs, which follows docs/README.md. Record the pages that it lacks as problems.

        Headings are sections, and so is a list item that starts with a label, such as "Storage:". Links in the description of an
        entry are not entries.
        """
        tabs = [{"Home": "README.md"}]
        tab = section = []
        for line in re.sub(r"\n +", " ", (DOCS / "README.md").read_text()).splitlines():
            if line.startswith("## "):
                tab = section = []
                tabs.append({line[3:]: tab})
            elif line.startswith("### "):
                section = []
                tab.append({line[4:]: section})
            elif line.startswith("- "):
                entries = [self.navigation_entry(*link) for link in LINK.findall(line.partition("): ")[0] + ")")]
                label = re.match(r"- (\w[\w ]*): ", line)
                section += [{label[1]: entries}] if label else entries
        tabs = [entry for entry in tabs if all(entry.values())]
        self.problems += [
            f"{path.relative_to(ROOT)}: docs/README.md does not list this page"
            for path in sorted(DOCS.rglob("*.md"))
            if repr(name_of(path)) not in repr(tabs)
        ]
        return tabs
