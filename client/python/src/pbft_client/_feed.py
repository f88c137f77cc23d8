"""The pages of the log and of the events (docs/internals/answers.md)."""

import asyncio
import enum
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Generic, NamedTuple, TypeVar

from ._encoding import Reader
from ._errors import check

T = TypeVar("T")


class PageState(enum.IntEnum):
    ENTRIES = 0
    GAP = 1
    IDLE = 2


@dataclass(frozen=True)
class _Item:
    position: str
    """The place in the feed, such as "12.3"."""
    next: str
    """The position from which to resume after this item."""


@dataclass(frozen=True)
class Event(_Item):
    """An event that the application has emitted."""

    time: datetime
    topic: str
    data: bytes | None
    """The data, unless it was too large for the history."""

    @property
    def text(self) -> str | None:
        """The data, decoded as UTF-8."""
        return None if self.data is None else self.data.decode(errors="replace")


@dataclass(frozen=True)
class LogEntry(_Item):
    """An executed operation."""

    time: datetime
    client: str
    number: int
    op: bytes
    result: bytes | None
    """The result, unless the history lacks it."""


@dataclass(frozen=True)
class Gap(_Item):
    """The replicas no longer have the items from `position` up to `next`."""


class RawEntry(NamedTuple):
    """Both feeds use one encoding, and the feed decides which of these readings applies."""

    event: Event
    operation: LogEntry


Page = tuple[list[RawEntry | Gap], str]  # Some items, and the position after them.


class AsyncFeed(Generic[T]):
    """Iterates over pages. Unlike a generator, it survives the cancellation of a wait, as by asyncio.wait_for."""

    def __init__(
        self, fetch: Callable[[str], asyncio.Future[Page | None]], start: str, pick: Callable[[RawEntry], T | None]
    ) -> None:
        self._fetch, self._position, self._pick = fetch, start, pick
        self._items: deque[T | Gap] = deque()
        self._pending: asyncio.Future[Page | None] | None = None

    def __aiter__(self) -> "AsyncFeed[T]":
        return self

    async def __anext__(self) -> T | Gap:
        while not self._items:
            pending = self._pending = self._pending or self._fetch(self._position)
            await asyncio.wait([pending])
            if pending is not self._pending:
                continue  # Another task has taken this page.
            self._pending = None
            if (page := pending.result()) is None:
                raise StopAsyncIteration
            entries, self._position = page
            for entry in entries:
                if isinstance(entry, Gap):
                    self._items.append(entry)
                elif (item := self._pick(entry)) is not None:
                    self._items.append(item)
        return self._items.popleft()


def parse_page(encoded: bytes) -> tuple[PageState, str, list[RawEntry]]:
    """Return a page's state, its next position and its entries."""
    r = Reader(encoded)
    state, following = r.uint(1), f"{r.uint(8)}.{r.uint(4)}"
    check(state <= PageState.IDLE, f"a page has the unknown state {state}")
    entries = [_read_entry(r) for _ in r.items(len(encoded))]
    r.end()
    return PageState(state), following, entries


def _read_entry(r: Reader) -> RawEntry:
    batch, index = r.uint(8), r.uint(4)
    time = datetime.fromtimestamp(0, UTC) + timedelta(microseconds=r.uint(8))
    client, number, op = r.string(), r.uint(8), r.sized()
    topic, stored, unknown, omitted = r.string(), r.sized(), r.uint(1), r.uint(8)
    if omitted:
        r.take(32)
    value = None if unknown or omitted else stored
    place = f"{batch}.{index}", f"{batch}.{index + 1}", time
    return RawEntry(Event(*place, topic, value), LogEntry(*place, client, number, op, value))
