# SPDX-License-Identifier: Apache-2.0
"""Calls into the C library, and the lifetime of its handles.

The C library requires that a handle is closed after its children, and while no call on it runs.
Python closes objects in any order: explicitly, from the garbage collector, from a signal handler or
from another thread. Closing therefore only marks a handle and its descendants. The thread that
ends the last use of a marked handle frees it.

The garbage collector and signal handlers can run between any two statements, so a lock could
deadlock. This module relies on the order of operations under the GIL instead: a call registers
itself before it checks the mark, and closing sets the mark before it checks for calls.
"""

import math
import os
import threading
import time
import weakref
from collections.abc import Callable
from typing import Any, Self

from ._native import ffi, lib
from .errors import BusyError, ClosedError, Error, ForkedError

ERRORS = {kind.code: kind for kind in Error.__subclasses__()}
# A long wait returns to Python this often, to notice Ctrl-C and close().
WAIT_STEP_S = 0.1

_process = object()  # Identifies this process, without the system call of os.getpid().


def _after_fork() -> None:
    global _process
    _process = object()


os.register_at_fork(after_in_child=_after_fork)


def call(function: Any, *arguments: Any, allow: int = 0) -> bool:
    """Call a C function that takes a struct pyr_error. Return False for the code `allow`, and raise other errors."""
    details = ffi.new("struct pyr_error *")
    code = function(*arguments, details)
    if code in (lib.PYR_OK, allow):
        return bool(code == lib.PYR_OK)
    raise error_from_c(code, details)


def error_from_c(code: int, details: Any) -> Error:
    name = ffi.string(lib.pyr_err_name(code)).decode()
    message = ffi.string(details.message) or ffi.string(lib.pyr_err_text(code))
    error = ERRORS.get(name, Error)(message.decode(errors="replace"))
    error.code = name
    return error


class Handle:
    """Owns one C handle. It never refers to a Resource, so that it cannot keep one alive."""

    def __init__(self, kind: str, parent: Handle | None, is_shared: bool, flush: Any, keep: object) -> None:
        self.kind, self._parent, self._is_shared, self._flush = kind, parent, is_shared, flush
        self._keep = keep  # Memory that the C handle points to.
        self._slot = ffi.new(f"struct pyr_{kind} **")
        self._process = _process
        self._calls: dict[object, int] = {}  # The thread of each running call.
        self._children: set[Handle] = set()
        self._is_freeing = False
        self._is_freed = False
        self.is_closed = False
        self.close_error: Error | None = None  # Why the last commit of a consumer has failed.
        self.close_listeners: set[Callable[[], None]] = set()  # The closing thread calls them.

    @property
    def pointer(self) -> Any:
        """The C handle. Only pass it to a call on one of its descendants, which keeps it valid."""
        return self._slot[0]

    def open(self, function: Any, *arguments: Any) -> None:
        """Call `function` with the parent's pointer, if there is a parent, and take the handle that it returns."""
        if self._parent is None:
            call(function, *arguments, self._slot)
            return
        parent: Handle = self._parent

        def open_child(pointer: Any) -> None:
            parent._children.add(self)
            self.run(lambda _: call(function, pointer, *arguments, self._slot))

        parent.run(open_child)

    def run[T](self, body: Callable[..., T], *arguments: Any) -> T:
        """Return body(pointer, *arguments). The handle stays valid meanwhile, so `body` can copy the library's memory."""
        if _process is not self._process:
            raise ForkedError(f"the {self.kind} was opened before fork(); open another one in the child process")
        token = object()
        try:
            self._calls[token] = threading.get_ident()
            if self.is_closed or (self._parent and self._parent.is_closed):
                raise ClosedError(f"the {self.kind} is closed")
            if not self._is_shared and len(self._calls) > 1:
                raise BusyError(f"another call on this {self.kind} is running; use it from one thread at a time")
            return body(self._slot[0], *arguments)
        finally:
            self._calls.pop(token, None)
            if self.is_closed:
                self._free_if_unused()

    def call(self, function: Any, *arguments: Any, allow: int = 0) -> bool:
        return self.run(lambda pointer: call(function, pointer, *arguments, allow=allow))

    def consume(self, function: Any, *arguments: Any) -> None:
        """Call a C function that frees the handle whether or not it succeeds. The handle must not be shared."""

        def hand_over(pointer: Any, *rest: Any) -> Any:
            self.is_closed = True
            self._slot[0] = ffi.NULL
            return function(pointer, *rest)

        self.call(hand_over, *arguments)

    def wait[T](self, attempt: Callable[[Any, int], T | None], timeout: float | None) -> T | None:
        """Repeat attempt(pointer, timeout_ms) until it has a result, or for `timeout` seconds (None: forever)."""
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        while True:
            step_ms = math.ceil(1000 * max(0, min(WAIT_STEP_S, deadline - time.monotonic())))
            result = self.run(lambda pointer: attempt(pointer, step_ms))
            if result is not None or time.monotonic() >= deadline:
                return result

    def flush(self) -> None:
        """Write what this handle and its descendants have buffered, and raise any error. Freeing it may happen later."""
        for child in self._children.copy():
            child.flush()
        if self._flush:
            try:
                self.call(self._flush)
            except ClosedError, ForkedError:
                pass

    def close(self, *, wait: bool = True) -> None:
        """Close this handle and its descendants, and `wait` for the calls of other threads to end."""
        if _process is not self._process:
            return  # The handle belongs to the parent process.
        self._mark_closed()
        while wait and not self._is_freed and not self._is_used_by(threading.get_ident()):
            time.sleep(0.001)
            self._mark_closed()

    def _mark_closed(self) -> None:
        self.is_closed = True
        for listener in self.close_listeners.copy():
            listener()
        for child in self._children.copy():
            child._mark_closed()
        self._free_if_unused()

    def _is_used_by(self, thread: int) -> bool:
        return thread in self._calls.copy().values() or any(child._is_used_by(thread) for child in self._children.copy())

    def _free_if_unused(self) -> None:
        # A call adds its child before it ends, so the calls must be checked before the children.
        if not self.is_closed or self._calls or self._children:
            return
        free = lib.pyr_kv_txn_abort if self.kind == "kv_txn" else getattr(lib, f"pyr_{self.kind}_close")
        thread, is_mine = threading.get_ident(), False
        try:
            # There is no function call between the test and the assignments, so no other code runs there.
            if not self._is_freeing:
                self._is_freeing = is_mine = True
                self._calls[self] = thread
                if self.kind == "consumer":
                    details = ffi.new("struct pyr_error *")
                    if code := free(self._slot[0], details):
                        self.close_error = error_from_c(code, details)
                else:
                    # A close that can fail also takes a struct pyr_error. flush() has reported any lost writes.
                    free(self._slot[0], *[ffi.NULL] * (len(ffi.typeof(free).args) - 1))
        finally:
            if is_mine:
                self._is_freed = True
                if self._parent:
                    self._parent._children.discard(self)
                    self._parent._free_if_unused()


class Resource:
    """An object that is closed by close(), a `with` block, garbage collection or the end of the program."""

    def __init__(
        self,
        kind: str,
        parent: Resource | None,
        function: Any,
        *arguments: Any,
        is_shared: bool = True,
        flush: Any = None,
        keep: object = None,
    ) -> None:
        self._parent = parent  # The parent must not be collected while this object is in use.
        self._handle: Handle = Handle(kind, None if parent is None else parent._handle, is_shared, flush, keep)
        weakref.finalize(self, self._handle.close)
        try:
            self._handle.open(function, *arguments)
        except BaseException:
            self._handle.close()
            raise

    @property
    def closed(self) -> bool:
        return self._handle.is_closed

    def close(self) -> None:
        """Close this object and all that were opened from it. Raises an error if buffered writes fail."""
        try:
            self._handle.flush()
        finally:
            self._handle.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __reduce__(self) -> str:
        raise TypeError(f"a {type(self).__name__} cannot be copied or pickled")
