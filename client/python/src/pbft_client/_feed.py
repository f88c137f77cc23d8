"""The items of the feeds, and the encoding of their pages (docs/internals/answers.md)."""

import enum
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from ._encoding import Reader, u64
from ._errors import check
from ._results import as_text

STAMP_SIZE = 16
_ERA_SIZE = 8


class PageState(enum.IntEnum):
    ENTRIES = 0
    GAP = 1
    IDLE = 2
    OTHER_HISTORY = 3


@dataclass(frozen=True)
class _Item:
    position: str
    """The place in the feed, such as "12.3"."""
    next: str
    """The same as `resume`."""


@dataclass(frozen=True)
class Event(_Item):
    """An event that the application has emitted."""

    time: datetime
    topic: str
    data: bytes | None
    """The data, unless it was too large for the history."""
    resume: str = field(default="", compare=False)
    """Store this, and pass it as `start` to continue after this item."""

    @property
    def text(self) -> str | None:
        """The data as text. It raises a UnicodeDecodeError if that is not UTF-8."""
        return None if self.data is None else as_text(self.data, "data")


@dataclass(frozen=True)
class LogEntry(_Item):
    """An executed operation."""

    time: datetime
    client: str
    number: int
    op: bytes
    result: bytes | None
    """The result, unless the history lacks it."""
    resume: str = field(default="", compare=False)
    """Store this, and pass it as `start` to continue after this item."""


@dataclass(frozen=True)
class Gap(_Item):
    """The replicas no longer have the items from `position` up to `next`."""

    resume: str = field(default="", compare=False)
    """Store this, and pass it as `start` to continue after this item."""


class Position(NamedTuple):
    """A place in a feed. Its stamp, if it has one, names the last batch that lies wholly or partly before it."""

    batch: int
    offset: int = 0
    stamp: bytes = b""

    @property
    def plain(self) -> str:
        return f"{self.batch}.{self.offset}"

    @property
    def resume(self) -> str:
        return f"{self.plain}@{self.stamp.hex()}" if any(self.stamp) else self.plain


class RawEntry(NamedTuple):
    """All feeds use one encoding, and the feed decides what the fields mean."""

    next: Position
    time_us: int
    client: str
    number: int
    op: bytes
    topic: str
    value: bytes | None

    def event(self) -> Event:
        return Event(*self.place(), self.topic, self.value, self.next.resume)

    def operation(self) -> LogEntry:
        return LogEntry(*self.place(), self.client, self.number, self.op, self.value, self.next.resume)

    def place(self) -> tuple[str, str, datetime]:
        time = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=self.time_us)
        return f"{self.next.batch}.{self.next.offset - 1}", self.next.resume, time


class Page(NamedTuple):
    state: PageState
    next: Position
    entries: list[RawEntry]


def parse_page(encoded: bytes) -> Page:
    """Decode a page, which ends with its stamp."""
    stamp = encoded[-STAMP_SIZE:]
    r = Reader(encoded)
    state = r.uint(1)
    check(state <= PageState.OTHER_HISTORY, f"a page has the unknown state {state}")

    following = Position(r.uint(8), r.uint(4), stamp)
    entries = [_read_entry(r, stamp[:_ERA_SIZE]) for _ in r.items(len(encoded))]
    r.take(STAMP_SIZE)
    r.end()
    return Page(PageState(state), following, entries)


def _read_entry(r: Reader, era: bytes) -> RawEntry:
    batch, index, time_us = r.uint(8), r.uint(4), r.uint(8)
    client, number, op = r.string(), r.uint(8), r.sized()
    topic, stored, unknown, omitted = r.string(), r.sized(), r.uint(1), r.uint(8)
    if omitted:
        r.take(32)

    stamp = era + u64(time_us) if any(era) else b""
    value = None if unknown or omitted else stored
    return RawEntry(Position(batch, index + 1, stamp), time_us, client, number, op, topic, value)
