# SPDX-License-Identifier: Apache-2.0
"""Builds the documentation site, and reads it in headless Chromium."""

import json
import re
import tempfile
import threading
import unittest
from pathlib import Path

import build
import manual
import pages
from browser import Browser

PHONE_WIDTH = 390


class Checks(unittest.TestCase):
    def test_broken_links(self):
        """manual: the link check finds a missing page, a missing heading and a resource on another host"""
        directory = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        (directory / "a.html").write_text(
            '<h1 id="top"><a href="#top"><a href="https://example.org/">'
            '<a href="a.html#gone"><a href="b.html"><img src="https://example.org/c.png">'
        )
        self.assertEqual(
            list(manual.check_links(directory)),
            [
                "a.html: the link a.html#gone names no heading",
                "a.html: the link target b.html does not exist",
                "a.html: loads https://example.org/c.png from the network",
            ],
        )

    def test_lists(self):
        """manual: GitHub's lists keep their nesting and their code"""
        self.assertEqual(
            pages.adapt_lists("Steps:\n1. Run:\n\n       ls\n2. Check:\n   - this"),
            "Steps:\n\n1. Run:\n\n        ls\n\n2. Check:\n\n    - this",
        )


class Site(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.directory = Path(cls.enterClassContext(tempfile.TemporaryDirectory())).resolve()
        cls.problems = manual.build_site(build.directory_under_test().resolve() / "src/cli", cls.directory)
        server = cls.enterClassContext(manual.create_server(cls.directory, 0))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cls.addClassCleanup(server.shutdown)
        cls.url = f"http://127.0.0.1:{server.server_port}/"

    def open_browser(self, width):
        browser = Browser(width=width)
        self.addCleanup(browser.close)
        return browser

    def text_of(self, pattern):
        return "".join(path.read_text() for path in self.directory.glob(pattern))

    def test_links(self):
        """manual: every link has a target, and every page is in the navigation"""
        self.assertFalse(self.problems, "\n" + "\n".join(self.problems))

    def test_references(self):
        """manual: the references have every public function and HTTP request"""
        headers = "".join(path.read_text() for path in build.ROOT.glob("include/pyralog/*.h"))
        functions = re.findall(r"^PYR_API [^(]*?(\w+)\(", headers, re.M)
        c_api = self.text_of("reference/c-api/*.html")
        self.assertIn("pyr_log_open", functions)
        self.assertEqual([name for name in functions if f'id="{name}"' not in c_api], [])

        paths = json.loads((build.ROOT / "src/protocol/http/openapi.json").read_text())["paths"]
        requests = [f"{method.upper()} {path}" for path in paths for method in paths[path]]
        http_api = self.text_of("reference/http-api/requests.html")
        self.assertEqual([name for name in requests if f"<code>{name}</code>" not in http_api], [])

    def test_search(self):
        """manual: the search leads to a guide, a recipe, a command, a setting and a function, without the network"""
        browser = self.open_browser(1440)
        targets = {
            "quarantin": "#quarantined-files",
            "stuck": "recipes/skip-a-bad-record.html",
            "poison": "recipes/skip-a-bad-record.html",
            "require login": "guides/security.html",
            "--accept-loss": "#pyralog-topic-accept-loss",
            "limits.memory": "resources.html",
            "pyr_log_open": "#pyr_log_open",
        }
        for query, target in targets.items():
            browser.open(self.url)
            browser.click(".md-search__input")
            browser.wait_text(".md-search-result__meta", "Type to start searching")
            browser.press(*query)
            browser.wait_text(f".md-search-result a[href*='{target}']")
        self.assertEqual([url for url in browser.requests if not url.startswith((self.url, "data:"))], [])
        self.assertEqual(browser.problems, [])

    def test_phone(self):
        """manual: pages with wide tables and code fit the width of a phone"""
        browser = self.open_browser(PHONE_WIDTH)
        for page in ("index", "benchmarks", "reference/configuration", "reference/commands/topic", "reference/c-api/log.h"):
            browser.open(f"{self.url}{page}.html")
            self.assertEqual(browser.evaluate("document.documentElement.scrollWidth"), PHONE_WIDTH, page)
