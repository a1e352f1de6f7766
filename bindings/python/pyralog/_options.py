# SPDX-License-Identifier: Apache-2.0
"""Fills the option structs of the C library from keyword arguments, using the field names of its headers."""

import os
from collections.abc import Mapping
from typing import Any, Final

from ._native import ffi, lib
from .errors import InvalidError

type Option = int | float | str | os.PathLike[str] | Mapping[str, Option]

OFF: Final[int] = lib.PYR_OFF
"""Turns off an option such as commit_ms or linger_ms, for which 0 selects the default."""


def encode_name(name: str | os.PathLike[str]) -> bytes:
    encoded = os.fsencode(name)
    if b"\0" in encoded:
        raise InvalidError("a name, path or option must not contain a NUL character")
    return encoded


def make_options(name: str, values: Mapping[str, Option], keep: list[object]) -> Any:
    """Return the struct `name` with its defaults and `values`. It points into memory that is added to `keep`."""
    options = ffi.new(f"struct {name} *")
    if set_defaults := getattr(lib, f"{name}_init", None):
        set_defaults(options)
    _fill(options[0], values, keep)
    keep.append(options)
    return options


def _fill(struct: Any, values: Mapping[str, Option], keep: list[object]) -> None:
    # A count belongs to an array, and the library would read past the array if the caller could set it.
    fields = {name: field.type for name, field in ffi.typeof(struct).fields if not name.endswith("_count")}
    fields.pop("reserved", None)
    for name, value in values.items():
        if name not in fields:
            raise TypeError(f"unknown option {name!r}; see {ffi.typeof(struct).cname} in the C headers")
        if fields[name].kind == "struct" and isinstance(value, Mapping):
            _fill(getattr(struct, name), value, keep)
        else:
            setattr(struct, name, _convert(name, fields[name], value, keep))


def _convert(name: str, ctype: Any, value: Option, keep: list[object]) -> Any:
    if ctype.kind == "enum":
        prefix = os.path.commonpath(label.replace("_", "/") for label in ctype.relements).replace("/", "_") + "_"
        choices = {label.removeprefix(prefix).lower(): number for label, number in ctype.relements.items()}
        if value not in list(choices):
            raise InvalidError(f"option {name} is {value!r}; allowed: {', '.join(sorted(choices))}")
        return choices[value]
    if ctype.kind == "primitive" and isinstance(value, int):
        return value
    if ctype.cname == "double" and isinstance(value, float):
        return value
    if ctype.kind in ("pointer", "array") and ctype.item.cname == "char" and isinstance(value, (str, os.PathLike)):
        text = encode_name(value) + b"\0"
        if ctype.kind == "pointer":
            keep.append(ffi.new("char[]", text))
            return keep[-1]
        if len(text) > ctype.length:
            raise InvalidError(f"option {name} is longer than {ctype.length - 1} bytes")
        return text
    raise TypeError(f"option {name} has the C type {ctype.cname}, and cannot be set to a {type(value).__name__}")
