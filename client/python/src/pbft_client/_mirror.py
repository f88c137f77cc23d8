"""Copies the entries with a prefix, and follows their changes (docs/internals/mirror.md).

Each page of entries is from whichever batch it happens to meet. The changes are therefore applied from a position
before the first page. Once they have passed the last page's batch, every key has its last value, and the copy is exact.
"""

import asyncio
import hashlib
import re
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Literal, NamedTuple

from ._answer import Subject
from ._encoding import Reader, printable, sized, to_bytes
from ._errors import ConfigError, check
from ._feed import STAMP_SIZE, Page, PageState, Position, RawEntry
from ._follow import MAX_PREFIX, Pager

_SHORT_PAGE = 128 << 10  # A page of entries that is not the last is normally much larger than this.
_QUIET_INTERVAL = 1.0  # While only other keys change, a new mark is reported about this often.
_FIRST_PAUSE = 0.1
_LONGEST_PAUSE = 5.0

_MARK = re.compile(r"([1-9][0-9]{0,15})\.0(?:@([0-9a-f]{32}))?_([0-9a-f]{16})_([0-9a-f]{16})")

_Reason = Literal["new", "other_cluster", "other_prefix", "other_history", "trimmed"]


@dataclass(frozen=True)
class Reset:
    """A fresh copy begins, so discard all the entries that you have."""

    reason: Literal["new", "other_cluster", "other_prefix", "other_history", "trimmed"]


@dataclass(frozen=True)
class Put:
    """A key has this value."""

    key: bytes
    value: bytes


@dataclass(frozen=True)
class Delete:
    """A key does not exist. The copy may already lack it."""

    key: bytes


@dataclass(frozen=True)
class Synced:
    """The copy now equals the state after a batch."""

    batch: int
    mark: str
    """Store this together with the copy, and pass it as `start` to continue from here."""


Item = Reset | Put | Delete | Synced


class _Restart(Exception):
    """The copy cannot be continued."""

    def __init__(self, reason: _Reason) -> None:
        self.reason = reason


class StatePage(NamedTuple):
    """A page of the state. It is true at the position `at`, and `next` is the first key of the following page."""

    state: PageState
    at: Position = Position(0)
    next: bytes | None = None
    puts: tuple[Put, ...] = ()
    size: int = 0


def parse_entries(encoded: bytes) -> StatePage:
    r = Reader(encoded)
    state = r.uint(1)
    if state == PageState.OTHER_HISTORY:
        return StatePage(PageState.OTHER_HISTORY)
    check(state == PageState.ENTRIES, f"a page of entries has the unknown state {state}")

    at = Position(r.uint(8) + 1, 0, r.take(STAMP_SIZE))
    more, following = r.uint(1), r.sized()
    puts = tuple(Put(r.sized(), r.sized()) for _ in r.items(len(encoded)))
    r.end()
    return StatePage(PageState.ENTRIES, at, following if more else None, puts, len(encoded))


def _is_short(page: StatePage) -> bool:
    return page.next is not None and page.size < _SHORT_PAGE


def _require_history(state: PageState) -> None:
    if state == PageState.GAP:
        raise _Restart("trimmed")
    if state == PageState.OTHER_HISTORY:
        raise _Restart("other_history")


def _to_change(entry: RawEntry) -> Put | Delete:
    check(entry.topic in ("put", "delete") and entry.value is not None, "a change is neither a put nor a delete")
    return Put(entry.op, entry.value or b"") if entry.topic == "put" else Delete(entry.op)


class Mirror:
    """The state of one call of `mirror`."""

    def __init__(self, pager: Pager, prefix: str | bytes, mark: str | None) -> None:
        self.pager = pager
        self._prefix = to_bytes(prefix, "surrogateescape")
        if len(self._prefix) > MAX_PREFIX:
            raise ConfigError(f"a prefix may have at most {MAX_PREFIX} bytes, got {len(self._prefix)}")

        self._cluster_tag = pager.cluster().members.cluster[:8].hex()
        self._prefix_tag = hashlib.sha256(self._prefix).hexdigest()[:16]
        self._reason: _Reason | None = None  # Why a fresh copy is needed, if it is.
        self._at = Position(0)  # The changes before this position have been delivered.
        self._target = Position(0)  # The copy is not exact before this position.
        self._unfinished: Position | None = None  # The end of the last batch with changes, until a Synced covers it.
        self._synced_at: float | None = None  # When the last Synced of this copy was delivered.
        self._pause = 0.0
        self._open(mark)
        self._steps = self._run()

    async def step(self) -> list[Item]:
        return await anext(self._steps)

    def _open(self, mark: str | None) -> None:
        if mark is None or mark == "":
            self._reason = "new"
            return

        parts = _MARK.fullmatch(mark.strip().lower()) if isinstance(mark, str) else None
        if not parts:
            raise ConfigError(
                f"start must be the mark of a Synced, or None for a new copy, got {printable(repr(mark))}"
            )

        batch, stamp, cluster_tag, prefix_tag = parts.groups("")
        self._at = Position(int(batch), 0, bytes.fromhex(stamp))
        if cluster_tag != self._cluster_tag:
            self._reason = "other_cluster"
        elif prefix_tag != self._prefix_tag:
            self._reason = "other_prefix"

    async def _run(self) -> AsyncIterator[list[Item]]:
        while True:
            try:
                # The first Synced must reflect every write that was answered before the call.
                self._target = (await self.pager.position()).next
                if self._reason:
                    async for items in self._copy(self._reason):
                        yield items
                elif self._at.batch >= self._target.batch:  # Otherwise the first page of changes checks the mark.
                    await self._check_position(self._at)

                if self._at.batch >= self._target.batch:
                    yield [self._synced(self._at)]
                while True:
                    yield await self._follow()
            except _Restart as restart:
                self._reason = restart.reason
                self._unfinished = None
                self._synced_at = None

            # If the history never lasts as long as a copy takes, the copies must not follow each other at full speed.
            await asyncio.sleep(self._pause)
            self._pause = min(max(2 * self._pause, _FIRST_PAUSE), _LONGEST_PAUSE)

    async def _check_position(self, position: Position) -> None:
        """Have the copy start afresh unless a position is in the cluster's current history."""
        _require_history((await self.pager.position(position.resume)).state)

    async def _copy(self, reason: _Reason) -> AsyncIterator[list[Item]]:
        self._at = self._target
        # The Reset waits for the first page, so that a refusal does not cost the caller its copy.
        opening: list[Item] = [Reset(reason)]
        start: bytes | None = self._prefix
        while start is not None:
            op = sized(self._target.resume) + sized(self._prefix) + sized(start)
            page = await self.pager.ask(Subject.STATE, op, parse_entries, _is_short)
            _require_history(page.state)

            self._target = page.at
            start = page.next
            yield [*opening, *page.puts]
            opening = []

    async def _follow(self) -> list[Item]:
        awaited = self._target.batch - 1 if self._synced_at is None else 0
        page = await self.pager.changes(self._at.resume, self._prefix, awaited)
        if page.state == PageState.GAP and any(page.next.stamp):  # Only the gap that a seal leaves has a stamp.
            raise _Restart("other_history")
        _require_history(page.state)

        # A replica that is too old may leave no such gap, and its pages do not give it away. If a seal has dropped the
        # batches of the entries, the copy would then keep dropped writes, or wait for a batch that is gone.
        idle = page.state == PageState.IDLE
        if self._synced_at is None and (idle or page.next.batch >= self._target.batch):
            await self._check_position(self._target)
        if idle:  # The last page's mark may not have been due then, and no later one will replace it.
            return self._mark_if_new(self._at)

        self._at = page.next
        return self._items_of(page)

    def _items_of(self, page: Page) -> list[Item]:
        items: list[Item] = []
        for entry in page.entries:
            items += self._finish_before(entry.next.batch)
            items.append(_to_change(entry))
            self._unfinished = Position(entry.next.batch + 1, 0, entry.next.stamp)
        items += self._finish_before(page.next.batch)

        # The mark of a quiet prefix must advance too, or the history would be trimmed beyond it.
        due = self._synced_at is None or time.monotonic() - self._synced_at >= _QUIET_INTERVAL
        return items + self._mark_if_new(page.next) if due else items

    def _mark_if_new(self, at: Position) -> list[Item]:
        return [self._synced(at)] if at.offset == 0 and at.batch >= self._target.batch else []

    def _finish_before(self, batch: int) -> list[Synced]:
        """Report the end of the last batch with changes, if it is earlier than the given one."""
        end = self._unfinished
        if end is None or end.batch > batch:
            return []

        self._unfinished = None
        return [self._synced(end)] if end.batch >= self._target.batch else []

    def _synced(self, end: Position) -> Synced:
        self._target = Position(end.batch + 1)  # No batch is reported twice.
        self._synced_at = time.monotonic()
        self._pause = 0.0
        return Synced(end.batch - 1, f"{end.resume}_{self._cluster_tag}_{self._prefix_tag}")
