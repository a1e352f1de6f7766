# SPDX-License-Identifier: Apache-2.0
"""Definitions of secondary indexes."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Literal

from ._native import ffi
from ._options import encode_name
from ._records import to_c
from .errors import InvalidError

type Kind = Literal["text", "number", "bytes"]
KINDS: tuple[Kind, ...] = ("text", "number", "bytes")  # In the order of enum pyr_kv_index_kind.


@dataclass(frozen=True, slots=True)
class Index:
    """A secondary index, for Table.scan(index=name). Values that lack the indexed part are left out.

    The kinds "text" and "number" index a `field` of JSON values, such as "address.city". It defaults to the name.
    The kind "bytes" indexes `length` bytes of each value, starting at `offset`.
    """

    name: str
    kind: Kind = "text"
    field: str = ""
    offset: int = 0
    length: int = 0

    def __post_init__(self) -> None:
        if self.kind not in KINDS:
            raise InvalidError(f"the kind of index {self.name!r} is {self.kind!r}; allowed: {', '.join(KINDS)}")
        if self.field if self.kind == "bytes" else self.offset or self.length:
            raise InvalidError(f"index {self.name!r}: the kind 'bytes' takes offset and length, and the others a field")
        if self.kind != "bytes" and not self.field:
            object.__setattr__(self, "field", self.name)


def indexes_to_c(indexes: Sequence[Index], keep: list[object]) -> tuple[Any, int]:
    if not isinstance(indexes, Sequence) or not all(isinstance(index, Index) for index in indexes):
        raise TypeError(f"indexes cannot be set to {indexes!r}; pass a list of pyralog.Index")

    def text(value: str) -> Any:
        return to_c(encode_name(value) + b"\0", keep)[0]

    array = ffi.new(
        "struct pyr_kv_index[]",
        [
            {
                "name": text(index.name),
                "kind": KINDS.index(index.kind),
                "first": index.offset,
                "bytes": index.length,
                "field": text(index.field) if index.field else ffi.NULL,
            }
            for index in indexes
        ],
    )
    keep.append(array)
    return array, len(array)


def index_from_c(index: Any) -> Index:
    name, kind = ffi.string(index.name).decode(), KINDS[index.kind]
    if kind == "bytes":
        return Index(name, kind, offset=index.first, length=index.bytes)
    return Index(name, kind, ffi.string(index.field).decode())


def index_to_setting(index: Index) -> str:
    """Return `index` in the syntax of the topic setting pyralog.table.indexes."""
    if set(index.name + index.field) & set(",:"):
        raise InvalidError(f"index {index.name!r}: in a served table, names and fields must not contain ',' or ':'")
    return f"{index.name}:{index.kind}:" + (index.field or f"{index.offset}:{index.length}")
