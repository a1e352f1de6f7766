# SPDX-License-Identifier: Apache-2.0
"""One exception class for each error code of the C library."""


class Error(Exception):
    """The base of all errors. `code` is the name of the C error code, such as "PYR_ERR_IO"."""

    code = ""


class InvalidError(Error, ValueError):
    """An argument or option is invalid."""

    code = "PYR_ERR_INVALID"


class CorruptError(Error):
    """Data from disk or from a peer failed validation."""

    code = "PYR_ERR_CORRUPT"


class InputOutputError(Error):
    """The operating system reported an error."""

    code = "PYR_ERR_IO"


class DiskFullError(Error):
    """The disk is full. Appends resume once space is available."""

    code = "PYR_ERR_DISK_FULL"


class FailedError(Error):
    """An earlier fsync failed. Appends are rejected until the store is reopened."""

    code = "PYR_ERR_FAILED"


class BusyError(Error):
    """A queue is full, or another thread is using the object. Retry later."""

    code = "PYR_ERR_BUSY"


class NoMemoryError(Error):
    """An allocation failed."""

    code = "PYR_ERR_NO_MEMORY"


class NotFoundError(Error):
    """The topic, table or index does not exist."""

    code = "PYR_ERR_NOT_FOUND"


class OutOfRangeError(Error):
    """The offset is before the log start or past the log end."""

    code = "PYR_ERR_OUT_OF_RANGE"


class LockedError(Error):
    """The store, log or table is already open."""

    code = "PYR_ERR_LOCKED"


class VersionError(Error):
    """The data format is newer than this library supports."""

    code = "PYR_ERR_VERSION"


class ForeignError(Error):
    """The directory, file or log belongs to another store or cluster."""

    code = "PYR_ERR_FOREIGN"


class TooLargeError(Error):
    """A key, record or batch exceeds its size limit."""

    code = "PYR_ERR_TOO_LARGE"


class ClosedError(Error):
    """The object, or the one that it was opened from, is closed."""

    code = "PYR_ERR_CLOSED"


class TimedOutError(Error, TimeoutError):
    """The time ran out, and the call has changed nothing."""

    code = "PYR_ERR_TIMEOUT"


class UnsupportedError(Error):
    """This build, host or table does not support the operation."""

    code = "PYR_ERR_UNSUPPORTED"


class ForkedError(Error):
    """The object was opened before fork() and is used in the child."""

    code = "PYR_ERR_FORKED"


class ConditionError(Error):
    """The condition of a conditional request was not met."""

    code = "PYR_ERR_CONDITION"


class ExistsError(Error):
    """The item to be created already exists."""

    code = "PYR_ERR_EXISTS"


class NotLeaderError(Error):
    """The replica is not the leader of the log."""

    code = "PYR_ERR_NOT_LEADER"


class FencedError(Error):
    """This writer was fenced by a newer one."""

    code = "PYR_ERR_FENCED"


class UnauthenticatedError(Error):
    """The client has not logged in, or its login has failed."""

    code = "PYR_ERR_UNAUTHENTICATED"


class DeniedError(Error):
    """The user lacks the permission for the request."""

    code = "PYR_ERR_DENIED"


class NoFilesError(Error):
    """No file descriptor was free. Retry later, or raise the limit on open files."""

    code = "PYR_ERR_NO_FILES"


class OutcomeUnknownError(Error):
    """A change was sent, and may or may not have been made."""

    code = "PYR_ERR_OUTCOME_UNKNOWN"


class UnreachableError(Error):
    """No node could be reached, so nothing was changed."""

    code = "PYR_ERR_UNREACHABLE"


class CanceledError(Error):
    """The caller ended the wait, and nothing was changed."""

    code = "PYR_ERR_CANCELED"


class TableFullError(Error):
    """The table has reached its memory limit. Deletes still work."""

    code = "PYR_ERR_TABLE_FULL"


class GapError(OutOfRangeError):
    """A consumer reached records that no longer exist. Its next poll continues at `offset_next`.

    If `is_lost`, the consumer has rewound, and any records that it read from `offset` on are gone.
    """

    topic: str
    partition: int
    offset: int
    offset_next: int
    is_lost: bool
