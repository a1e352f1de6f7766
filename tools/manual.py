#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Build the documentation as a site with search, and check its links.

The script installs MkDocs, and builds the programs whose help is the command reference. The site's parts are in docs/site.
"""

import argparse
import contextlib
import functools
import html
import http.server
import json
import re
import subprocess
import sys
import tempfile
import urllib.parse
from pathlib import Path

import build

sys.dont_write_bytecode = True
sys.path += [str(build.ROOT / "docs"), str(build.ROOT / "docs/site")]
import pages  # noqa: E402

PROGRAMS = ("pyralog", "pyralog-load", "pyralog-sim")


def run_mkdocs(site, directory):
    """Render @site into @directory, which MkDocs empties first."""
    with tempfile.TemporaryDirectory(prefix="pyralog-manual-") as scratch:
        for name, content in site.files.items():
            path = Path(scratch, "docs", name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(content)
        Path(scratch, "theme").symlink_to(pages.DOCS / "site/theme")
        config = Path(scratch, "mkdocs.yml")
        config.write_text(f"{(pages.DOCS / 'site/mkdocs.yml').read_text()}nav: {json.dumps(site.navigation())}\n")
        subprocess.run(["mkdocs", "build", "--quiet", "--config-file", config, "--site-dir", directory], check=True)
    # The theme's error page and the sitemap work only if the site's URL is known.
    for name in ("404.html", "sitemap.xml", "sitemap.xml.gz"):
        (directory / name).unlink(missing_ok=True)


def trim_search_index(directory):
    """Leave out the source files, the internals and the formats, which would hide the guides in the results."""
    prefixes = (f"{pages.SOURCE}/", "internals/", "reference/formats/")
    path = directory / "search/search_index.json"
    index = json.loads(path.read_text())
    index["docs"] = [entry for entry in index["docs"] if not entry["location"].startswith(prefixes)]
    path.write_text(json.dumps(index))


def check_links(directory):
    """Yield each link in @directory to a missing file or anchor, and each resource that a page would load from another host."""
    texts = {path: path.read_text() for path in sorted(directory.rglob("*.html"))}
    anchors = {path: set(re.findall(r'<[^<>]* id="([^"]*)"', text)) for path, text in texts.items()}

    @functools.cache
    def find(parent, name):
        target = (parent / urllib.parse.unquote(name)).resolve()
        return target if target.is_file() and target.is_relative_to(directory) else None

    for path, text in texts.items():
        for tag, link in sorted(set(re.findall(r'<(\w+)[^<>]*? (?:href|src)="([^"]*)"', text))):
            url, page = urllib.parse.urlsplit(html.unescape(link)), path.relative_to(directory)
            if url.scheme or url.netloc:
                if tag != "a":
                    yield f"{page}: loads {link} from the network"
                continue
            target = find(path.parent, url.path) if url.path else path
            if not target:
                yield f"{page}: the link target {link} does not exist"
            elif url.fragment and urllib.parse.unquote(url.fragment) not in anchors.get(target, ()):
                yield f"{page}: the link {link} names no heading"


def build_site(programs, directory):
    """Build the site in @directory, from the programs in the directory @programs. Return its problems."""
    site = pages.Site(programs)
    run_mkdocs(site, directory)
    trim_search_index(directory)
    return site.problems or list(check_links(directory))


class QuietHandler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


def create_server(directory, port):
    return http.server.ThreadingHTTPServer(("127.0.0.1", port), functools.partial(QuietHandler, directory=directory))


def main():
    parser = argparse.ArgumentParser(prog="tools/manual.py", description=__doc__)
    parser.add_argument("--programs", metavar="DIR", type=Path, help="use the programs in DIR, and compile nothing")
    parser.add_argument("--serve", metavar="PORT", type=int, nargs="?", const=8000, help="then serve the site on PORT (default: 8000)")
    options = parser.parse_args()
    directory = (build.ROOT / "build/site").resolve()
    try:
        subprocess.run(["bash", build.ROOT / "tools/setup.sh", "site"], check=True)
        if not options.programs:
            build.configure("release", with_tests=False)
            build.compile_targets("release", [f"src/cli/{name}" for name in PROGRAMS])
        problems = build_site((options.programs or build.directory_of("release") / "src/cli").absolute(), directory)
    except subprocess.CalledProcessError as error:
        return error.returncode
    if problems:
        sys.exit("\n".join(problems))

    print(f"The site is in {directory}.")
    if options.serve is not None:
        with create_server(directory, options.serve) as server, contextlib.suppress(KeyboardInterrupt):
            print(f"Open http://127.0.0.1:{server.server_port}/, and stop the server with Ctrl-C.", flush=True)
            server.serve_forever()
    return 0


if __name__ == "__main__":
    sys.exit(main())
