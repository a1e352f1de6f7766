# SPDX-License-Identifier: Apache-2.0
"""Reads a table's entries with one call into C for each lookup, or for each page of a scan (page.h)."""

from typing import Any

from ._handle import error_from_c
from ._native import ffi, lib

# Looking up these names would take a tenth of a get.
_OK, _NOT_FOUND, _page_get, _unpack = lib.PYR_OK, lib.PYR_ERR_NOT_FOUND, lib.page_get, ffi.unpack

_idle_pages: list[Any] = []  # A call takes its page out of this list, so no other thread can use it meanwhile.


def _new_page() -> Any:
    page = lib.page_create()
    if not page:
        raise MemoryError
    return ffi.gc(page, lib.page_free)


def look_up(table: Any, key: bytes, with_version: bool) -> Any:
    """Return the value of `key` in the C handle `table`, or the pair of value and version, or None."""
    try:
        page = _idle_pages.pop()
    except IndexError:
        page = _new_page()
    try:
        code = _page_get(page, table, key, len(key))
        if code == _OK:
            value = _unpack(page.data, page.bytes)
            return (value, page.versions[0]) if with_version else value
        if code == _NOT_FOUND:
            return None
        raise error_from_c(code, page.error)
    finally:
        _idle_pages.append(page)


def read_page(reader: Any, count_max: int) -> tuple[list[bytes], list[bytes], list[int]]:
    """Return the keys, values and versions of the next entries in the scan of the C handle `reader`; none at its end."""
    try:
        page = _idle_pages.pop()
    except IndexError:
        page = _new_page()
    try:
        code = lib.page_scan(page, reader, count_max)
        if code != _OK:
            raise error_from_c(code, page.error)
        count = page.count
        if count == 0:
            return [], [], []
        data = _unpack(page.data, page.bytes)
        key_ends, value_ends = _unpack(page.key_ends, count), _unpack(page.value_ends, count)
        keys = [data[start:end] for start, end in zip([0, *value_ends], key_ends)]
        values = [data[start:end] for start, end in zip(key_ends, value_ends)]
        return keys, values, _unpack(page.versions, count)
    finally:
        _idle_pages.append(page)
