# SPDX-License-Identifier: Apache-2.0
"""Tests of tools/commit_check.py."""

import unittest

import commit_check

BODY = "\n\nA batch in two files could be half lost.\n"


class CommitCheck(unittest.TestCase):
    def check_rejected(self, message, part):
        self.assertTrue(any(part in text for text in commit_check.problems(message)), commit_check.problems(message))

    def test_good(self):
        """a good message passes"""
        self.assertEqual(commit_check.problems("wal: refuse a batch that spans two files" + BODY), [])

    def test_title(self):
        """a malformed title is rejected"""
        self.check_rejected("refuse a batch" + BODY, "component")
        self.check_rejected("wal: refused a batch" + BODY, "imperative")
        self.check_rejected("wal: refuses a batch" + BODY, "imperative")
        self.check_rejected("wal: Refuse a batch" + BODY, "capital")
        self.check_rejected("wal: refuse a batch." + BODY, "period")
        self.check_rejected("wal: fix typo" + BODY, "too vague")
        self.check_rejected("wal: " + "refuse " * 12 + BODY, "columns")

    def test_body(self):
        """a message without a body is rejected"""
        self.check_rejected("wal: refuse a batch", "no body")
        self.check_rejected("wal: refuse a batch\nwhy", "no body")

    def test_fixes(self):
        """a Fixes line must give the commit's hash and title"""
        self.check_rejected("wal: refuse a batch" + BODY + "\nFixes: the last one\n", "Fixes")
        good = "wal: refuse a batch" + BODY + '\nFixes: 0123abc ("wal: add replay")\n'
        self.assertEqual(commit_check.problems(good), [])
