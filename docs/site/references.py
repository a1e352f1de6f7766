# SPDX-License-Identifier: Apache-2.0
"""Generate the references of the commands, the C API and the HTTP API as Markdown.

Each public function returns the text to append to its page in docs/reference, and a dict of the pages below that one, by name.
The help texts and headers are parsed as for the man pages, by docs/man/generate.py.
"""

import collections
import json
import re
import subprocess
import textwrap

from man import generate as man

# An option that more commands than this have is described only once.
SHARED_OPTION_COMMANDS_MIN = 40


def prose(text):
    """Return the plain @text as one line of Markdown, with options, parameters and public names as code."""
    parts = re.split(r"(`[^`]+`|(?<![\w-])--\w[\w-]*|\B@\w+|\b(?:pyr|PYR)_\w+)", " ".join(text.split()))
    plain = [re.sub(r"[\\*_\[\]]", r"\\\g<0>", part).replace("<", "&lt;") for part in parts[::2]]
    code = [f"`{part.strip('`@')}`" for part in parts[1::2]]
    return "".join(before + name for before, name in zip(plain, [*code, ""]))


def fenced(text, language="text"):
    return f"```{language}\n{textwrap.dedent(text).strip(chr(10))}\n```"


def table(headings, rows):
    lines = [headings, ["---"] * len(headings)]
    # A bar ends a cell, except inside code.
    lines += [[re.sub(r"(`[^`]*`)|\|", lambda match: match[1] or r"\|", cell) for cell in row] for row in rows]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines) if rows else ""


def term_table(heading, items):
    return table([heading, "Description"], [(f"`{' '.join(term.split())}`", prose(text)) for term, text in items])


def join(blocks):
    return "\n\n".join(filter(None, blocks)) + "\n"


# -- Commands --


def read_help(*words):
    return subprocess.run(words, stdout=subprocess.PIPE, text=True, check=True).stdout


def help_list(text, heading):
    return man.list_items(text.partition(f"\n{heading}:\n")[2].partition("\n\n")[0])


def one_line(item):
    return tuple(" ".join(part.split()) for part in item)


def command_section(text, level, shared=()):
    """Return the blocks for the help @text. The options in @shared are only named."""
    title, *blocks = text.strip().split("\n\n")
    command, summary = title.split(" - ", 1)
    result = [f"{'#' * level} {command}", prose(f"{summary[0].upper()}{summary[1:]}.")]
    for block in blocks:
        heading, _, content = block.partition(":\n")
        if block.startswith(" ") or not content:
            result.append(prose(block))
        elif heading == "Usage":
            result.append(fenced(content))
        elif heading == "Examples":
            result += ["**Examples**", fenced(content, "sh")]
        else:
            items = list(map(one_line, man.list_items(content)))
            result.append(term_table(prose(heading), [item for item in items if item not in shared]))
            if names := [re.search(r"--[\w-]+", item[0])[0] for item in items if item in shared]:
                result.append(f"[Common options](../commands.md#common-options): {prose(', '.join(names))}.")
    return result


def commands(programs):
    """Describe the programs in the directory @programs, with one page for all commands that start with the same word."""
    summaries = dict(help_list(read_help(programs / "pyralog", "help", "all"), "Commands"))
    helps = {name: read_help(programs / "pyralog", *name.split(), "--help") for name in summaries}
    counts = collections.Counter(one_line(item) for text in helps.values() for item in help_list(text, "Options"))
    shared = [item for item, count in counts.items() if count > SHARED_OPTION_COMMANDS_MIN]

    pages, rows = {}, []
    for name, text in helps.items():
        group = name.split()[0]
        if name == group:
            pages[group] = command_section(text, 1, shared)
        else:
            pages.setdefault(group, [f"# pyralog {group}"]).extend(command_section(text, 2, shared))
        rows.append((f"[`pyralog {name}`](commands/{group}.md#pyralog-{name.replace(' ', '-')})", prose(summaries[name])))
    for name in ("pyralog-load", "pyralog-sim"):
        text = read_help(programs / name, "--help")
        pages[name] = command_section(text, 1)
        rows.append((f"[`{name}`](commands/{name}.md)", prose(text.partition("\n")[0].partition(" - ")[2])))
    index = ["## All commands", table(["Command", "Purpose"], rows), "## Common options", term_table("Option", shared)]
    return join(index), {name: join(blocks) for name, blocks in pages.items()}


# -- The C API --


def comment_blocks(text):
    blocks = []
    for paragraph in filter(None, text.split("\n\n")):
        if title := re.fullmatch(r"-- (.*) --", paragraph):
            blocks.append(f"## {title[1]}")
        elif paragraph.startswith("    "):
            blocks.append(fenced(paragraph, "c"))
        else:
            blocks.append(prose(re.split(r"^  ", paragraph, flags=re.M)[0]))
            blocks.append(
                "\n".join(f"- {prose(about)}" if term == "-" else f"- `{term}` {prose(about)}" for term, about in man.list_items(paragraph))
            )
    return blocks


def declaration_blocks(code, text):
    """Return the entry of a function, type or macro, which the comment @text describes."""
    head, _, members = re.sub(r"PYR_API |(?<=\()\s+", "", code).partition(" {")
    if members:
        rows = [(member, f"{man.comment_text(above)} {man.comment_text(beside)}") for above, member, beside in man.MEMBER.findall(members)]
        return [f"### `{head}`", *comment_blocks(text), term_table("Value" if head.startswith("enum") else "Field", rows)]
    if head.startswith("#define"):
        name = head.split()[1].partition("(")[0]
    else:
        name = re.search(r"(\w+)[(;]", head)[1]
        head = " ".join(head.split())
        if len(head) > 80:
            head = head.replace("(", "(\n    ", 1).replace(", ", ",\n    ")
    return [f"### `{name}`", fenced(head, "c"), *comment_blocks(text)]


def c_api(headers):
    """Describe each of @headers on a page."""
    pages, rows = {}, []
    for header in headers:
        _license, (opening, _), *items = man.header_items(header)
        blocks = [f"# {header.name}", *comment_blocks(man.comment_text(opening))]
        for comment, code in items:
            text = man.comment_text(comment)
            if not code or text.startswith("--"):
                blocks += comment_blocks(text)
                text = ""
            if code and "__attribute__" not in code:
                blocks += declaration_blocks(code, text)
        pages[header.name] = join(blocks)
        rows.append((f"[`{header.name}`](c-api/{header.name}.md)", blocks[1]))
    return table(["Header", "Contents"], rows), pages


# -- The HTTP API --


def type_of(schema):
    if "$ref" in schema:
        name = schema["$ref"].rpartition("/")[2]
        return f"[{name}](objects.md#{name.lower()})"
    if "allOf" in schema:
        return " and ".join(map(type_of, schema["allOf"]))
    if "enum" in schema:
        return " or ".join(f"`{json.dumps(value)}`" for value in schema["enum"])
    if "items" in schema:
        return f"array of {type_of(schema['items'])}"
    kind = schema.get("type", "any")
    return kind if isinstance(kind, str) else " or ".join(kind)


def field_row(name, schema, description, is_required):
    notes = ["Required."] if is_required else []
    notes.append(prose(description))
    labels = {"minimum": "Minimum", "maximum": "Maximum", "maxItems": "Maximum length", "default": "Default"}
    notes += [f"{label}: {json.dumps(schema[word])}." for word, label in labels.items() if word in schema]
    return f"`{name}`", type_of(schema), " ".join(notes)


def field_rows(schema, path=""):
    """Yield a row for each field of @schema, and of the objects in it that have no name of their own."""
    for part in schema.get("allOf", []):
        yield from field_rows(part, path)
    if "items" in schema:
        yield from field_rows(schema["items"], f"{path}[]")
    for name, field in schema.get("properties", {}).items():
        field_path = f"{path}.{name}" if path else name
        yield field_row(field_path, field, field.get("description", ""), name in schema.get("required", []))
        yield from field_rows(field, field_path)


def body_blocks(label, body):
    content = body.get("content", {})
    types = [f"{type_of(media['schema'])} as `{name}`" if "schema" in media else f"`{name}`" for name, media in content.items()]
    description = body.get("description", "").removeprefix("Success.")
    rows = [row for media in content.values() for row in field_rows(media.get("schema", {}))]
    return [f"**{label}:** {', or '.join(types) or 'no body'}. {prose(description)}", table(["Field", "Type", "Description"], rows)]


def http_api(path):
    """Describe the OpenAPI document at @path."""
    document = json.loads(path.read_text())
    components = document["components"]

    def resolve(item):
        if "$ref" not in item:
            return item
        kind, name = item["$ref"].split("/")[-2:]
        return components[kind][name]

    requests = [
        "# HTTP requests",
        f"All paths start with `{document['servers'][0]['url']}`.",
        *body_blocks("Response to any request that fails", {"content": components["responses"]["Error"]["content"]}),
    ]
    index = []
    for route, operations in document["paths"].items():
        for method, operation in operations.items():
            title = f"{method.upper()} {route}"
            anchor = re.sub(r"[^\w -]", "", title.lower()).replace(" ", "-")
            index.append((f"[`{title}`](http-api/requests.md#{anchor})", prose(operation["summary"].partition(". ")[0].rstrip(".") + ".")))
            rows = [
                (*field_row(one["name"], one["schema"], one.get("description", ""), one.get("required")), one["in"])
                for one in map(resolve, operation.get("parameters", []))
            ]
            requests += [
                f"## `{title}`",
                prose(operation["summary"]),
                prose(operation.get("description", "")),
                table(["Parameter", "Type", "Description", "In"], rows),
            ]
            if "requestBody" in operation:
                requests += body_blocks("Request", operation["requestBody"])
            for status, response in operation["responses"].items():
                if status != "default":
                    requests += body_blocks(f"Response {status}", resolve(response))

    objects = ["# HTTP objects", "[Topic configuration](../topic-configuration.md) lists the fields of [TopicConfigs](#topicconfigs)."]
    for name, schema in components["schemas"].items():
        objects += [
            f"## {name}",
            prose(schema.get("description", "")),
            f"Type: {type_of(schema)}.",
            table(["Field", "Type", "Description"], list(field_rows(schema))),
        ]
    return table(["Request", "Purpose"], index), {"Requests": join(requests), "Objects": join(objects)}
