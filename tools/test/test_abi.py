# SPDX-License-Identifier: Apache-2.0
"""Check that tools/abi.py accepts the growth of the C API, and rejects changes that would break old programs."""

import sys
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parent.parent))
import abi

OLD = (
    abi.PREAMBLE
    + """#define PYR_FIRST (-2)
enum pyr_level {
    PYR_LOW = 0,
    PYR_HIGH = 1,
};
struct pyr_record {
    int64_t offset;
    int64_t timestamp;
};
typedef void pyr_callback(const struct pyr_record *record);
struct pyr_options {
    pyr_callback *callback;
    uint32_t ratio;
    enum pyr_level level;
    bool is_on;
    uint64_t reserved[4];
};
/* PYRALOG_0.4 */ void pyr_open(const struct pyr_options *options, int32_t flags);
/* PYRALOG_0.4 */ void pyr_close(void);
"""
)
RESERVED = "uint64_t reserved[4];"
# Each change replaces the first text with the second.
COMPATIBLE = {
    "a field from the reserved space": (RESERVED, "uint64_t added;\n    uint64_t reserved[3];"),
    "several fields": (RESERVED, "double added;\n    bool is_added;\n    uint32_t count;\n    uint64_t reserved[2];"),
    "a new enum value": ("PYR_HIGH = 1,", "PYR_HIGH = 1,\n    PYR_HIGHER = 2,"),
    "a new function": ("pyr_close(void);", "pyr_close(void);\n/* PYRALOG_0.5 */ void pyr_flush(void);"),
}
BREAKING = {
    "a field that makes the struct larger": (RESERVED, f"uint64_t added;\n    {RESERVED}"),
    "a field that makes the struct smaller": (RESERVED, "uint64_t added;\n    uint64_t reserved[2];"),
    "a field in padding": (RESERVED, f"bool is_added;\n    {RESERVED}"),
    "a field in padding, and a shorter array": (RESERVED, "bool is_added;\n    uint64_t reserved[3];"),
    "a field after the reserved space": (RESERVED, f"{RESERVED}\n    uint64_t added;"),
    "a field in a frozen struct": ("int64_t timestamp;", "int64_t timestamp;\n    int64_t added;"),
    "swapped fields": ("int64_t offset;\n    int64_t timestamp;", "int64_t timestamp;\n    int64_t offset;"),
    "another type of the same size": ("uint32_t ratio", "float ratio"),
    "another enum value": ("PYR_HIGH = 1", "PYR_HIGH = 2"),
    "another constant": ("(-2)", "(-3)"),
    "another parameter": ("int32_t flags", "int64_t flags"),
    "another parameter of a callback": ("(const struct pyr_record *record)", "(void *ctx, const struct pyr_record *record)"),
    "a removed function": ("/* PYRALOG_0.4 */ void pyr_close(void);", ""),
    "another symbol version": ("0.4 */ void pyr_close", "0.5 */ void pyr_close"),
}


class Abi(unittest.TestCase):
    def test_growth_is_accepted(self):
        """abi: new fields in the reserved space, enum values and functions are accepted"""
        for name, change in COMPATIBLE.items():
            self.assertIn(change[0], OLD)
            self.assertEqual(abi.breaking_changes(OLD, OLD.replace(*change)), "", name)

    def test_breaking_changes_are_rejected(self):
        """abi: each change that would break a compiled program is rejected"""
        accepted = [name for name, change in BREAKING.items() if not abi.breaking_changes(OLD, OLD.replace(*change))]
        self.assertEqual(accepted, [])
