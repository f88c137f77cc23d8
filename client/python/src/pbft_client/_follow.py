"""Fetches the verified pages of a feed, one after the other."""

import asyncio
import math
import re
import time
from collections import deque
from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

from ._answer import Question, Subject
from ._cluster import PATIENCE, Cluster
from ._encoding import printable
from ._errors import ConfigError, OtherHistoryError, UnavailableError
from ._failover import Attempt
from ._feed import Gap, Page, PageState, Position, RawEntry, parse_page
from ._transport import Endpoint
from ._turns import Turns

_LONG_POLL = 5  # How long a replica holds the question for a page while there is nothing new.
_QUIET_PERIOD = 1  # The same for a question about changes or a topic.
MAX_PREFIX = 1024  # No prefix that the replicas accept is longer, nor is any topic.
POSITION = re.compile(r"[0-9]{1,19}(\.[0-9]{1,9})?(@([0-9a-fA-F]{32})?)?")
_BEFORE_ALL = f"{1:032x}"  # The stamp of a position that is not known to follow any rollback.

T = TypeVar("T")


def _checked(position: str) -> str:
    """Date a plain position, so that the replicas refuse it if a rollback may have used it again."""
    plain, _, stamp = position.partition("@")
    return position if stamp.strip("0") or plain in ("1", "1.0") else f"{plain}@{_BEFORE_ALL}"


def other_history(position: str, refusal: Page) -> OtherHistoryError:
    plain, _, stamp = position.partition("@")
    if stamp[:16].strip("0"):
        return OtherHistoryError(
            f"position {position} belongs to another history: the cluster has been restored from a backup, "
            "or sealed with a loss of batches or a change of their results, since. "
            "Rebuild what you derived from the feed, and follow it from the beginning"
        )

    return OtherHistoryError(
        f"position {plain} may belong to another history, because a restore or a seal has used the positions after "
        f"{refusal.next.plain} again: continue from the resume of an item, or rebuild what you derived from the feed; "
        f"if you are sure that the position dates from after the last recovery, pass {plain}@{refusal.next.stamp.hex()}"
    )


def _page_op(position: str, prefix: bytes) -> bytes:
    plain, _, stamp = position.partition("@")
    return f"{plain}@{stamp} ".encode() + prefix


class Pager:
    """Asks the questions of one iteration. It looks the cluster up each time, because the process may have forked.

    The timeout is for each question, and the deadline for all of them.
    """

    def __init__(self, cluster: Callable[[], Cluster], timeout: float, deadline: float = math.inf) -> None:
        self.cluster = cluster
        self._timeout = timeout
        self._deadline = deadline
        self._turns = Turns()

    async def ask(
        self,
        subject: Subject,
        op: bytes,
        parse: Callable[[bytes], T],
        is_short: Callable[[T], bool] = lambda _: False,
        patience: float | None = None,
    ) -> T:
        """Ask a question that the replicas do not hold back."""
        value = await self._call(lambda to: self._ask_at(to, subject, op, parse), declines=True, patience=patience)
        self._judge(useless=is_short(value))
        return value

    async def position(self, resume: str = "") -> Page:
        """Ask whether a position is in the cluster's history. Without one, the page's next position is the present."""
        return await self.ask(Subject.POSITION, resume.encode(), parse_page)

    async def now(self) -> str:
        """Return the cursor that precedes all future items."""
        return await self.dated((await self.position()).next)

    async def check(self, position: str) -> None:
        """Raise an error if a position is not, or may not be, one of the current history."""
        answer = await self.position(_checked(position))
        if answer.state == PageState.OTHER_HISTORY:
            raise other_history(position, answer)

    async def dated(self, at: Position) -> str:
        """Return a cursor for a position of the current history, which has no stamp if it follows a gap."""
        if any(at.stamp) or at.batch <= 1:
            return at.resume
        answer = await self.position(_checked(at.plain))
        return at._replace(stamp=answer.next.stamp).resume if answer.state == PageState.OTHER_HISTORY else at.plain

    async def pass_gap(self, position: str, end: Position) -> Gap:
        """Return the gap from a cursor up to `end`, with a resume that is valid until the next rollback."""
        resume = await self.dated(end)
        if resume != end.resume:  # The date may be that of a rollback which has come after the gap was signed.
            await self.check(position)
        return Gap(position.partition("@")[0], resume, resume)

    async def changes(self, position: str, prefix: bytes, awaited: int) -> Page:
        """Wait for the changes at a position. Up to the batch `awaited`, a page is not held back for lack of any."""

        async def attempt(endpoint: Endpoint) -> Page:
            return await self._ask_at(endpoint, Subject.CHANGES, _page_op(position, prefix), parse_page, awaited)

        return await self._poll(attempt, _QUIET_PERIOD, declines=True)

    async def page(self, subject: Subject, position: str, topic: str = "") -> Page:
        """Wait for the page of the log or the events that begins at a position."""
        plain, _, stamp = position.partition("@")
        prefix = topic.encode(errors="replace")[:MAX_PREFIX]
        op = _page_op(position, prefix) if topic else f"{plain}@{stamp}".encode()
        period = _QUIET_PERIOD if topic else _LONG_POLL
        return await self._poll(lambda to: self._ask_at(to, subject, op, parse_page), period, declines=False)

    async def _poll(self, attempt: Attempt[Page], period: float, declines: bool) -> Page:
        """Wait for the next page. If there is nothing new, a correct replica says so only after `period` seconds."""
        known_batch = self.cluster().executed
        began = time.monotonic()
        page = await self._call(attempt, declines, patience=period + PATIENCE)

        # A faulty replica could hold the feed back by leaving out batches that are known to exist.
        ends_early = page.next.batch <= known_batch
        # It could also keep the client asking at full speed, by saying "nothing new" without waiting.
        is_hasty = page.state == PageState.IDLE and time.monotonic() - began < period / 2
        self._judge(useless=ends_early or is_hasty)
        return page

    async def _ask_at(
        self, endpoint: Endpoint, subject: Subject, op: bytes, parse: Callable[[bytes], T], number: int = 0
    ) -> T:
        cluster = self.cluster()
        await cluster.reconfirm_at(endpoint)
        answer = await cluster.ask_at(endpoint, Question(subject, op, number))
        return parse(answer.result)

    async def _call(self, attempt: Attempt[T], declines: bool, patience: float | None = None) -> T:
        deadline = min(time.monotonic() + self._timeout + _LONG_POLL, self._deadline)
        return await self.cluster().call(deadline, attempt, patience=patience, declines=declines, turns=self._turns)

    def _judge(self, useless: bool) -> None:
        """After a useless page, have the next question go to another replica first."""
        if useless:
            self._turns.useless()
        else:
            self._turns.useful()


class Source(Protocol[T]):
    """The state of an iteration."""

    pager: Pager

    async def step(self) -> list[T]:
        """Return the next items. There may be none."""


async def next_items(source: Source[T]) -> list[T] | None:
    """Return the next items of an iteration, or None once it has ended or the client is closed."""
    try:
        return await source.step()
    except StopAsyncIteration:
        return None
    except UnavailableError:
        if source.pager.cluster().closed:
            return None
        raise


class Follower(Generic[T]):
    """Follows the log, or the events whose topics begin with `topic`."""

    def __init__(
        self, pager: Pager, subject: Subject, start: str, convert: Callable[[RawEntry], T], topic: str = ""
    ) -> None:
        self.pager = pager
        self._subject = subject
        self._position = start
        self._convert = convert
        self._topic = topic

    async def step(self) -> list[T | Gap]:
        if self._position == "now":
            self._position = await self.pager.now()

        position = self._position
        if not isinstance(position, str) or not POSITION.fullmatch(position):
            got = printable(repr(position))
            raise ConfigError(f'a position must look like "12.3", or be "now" or the resume of an item, got {got}')

        page = await self.pager.page(self._subject, _checked(position), self._topic)
        if page.state == PageState.OTHER_HISTORY:
            raise other_history(position, page)
        if page.state == PageState.IDLE:
            return []
        if page.state == PageState.GAP:
            gap = await self.pager.pass_gap(position, page.next)
            self._position = gap.resume
            return [gap]

        self._position = page.next.resume
        return [self._convert(entry) for entry in page.entries if entry.topic.startswith(self._topic)]


class AsyncFeed(Generic[T]):
    """Iterates over pages. Unlike a generator, it survives the cancellation of a wait, as by asyncio.wait_for."""

    def __init__(self, fetch: Callable[[], asyncio.Future[list[T] | None]]) -> None:
        self._fetch = fetch
        self._items: deque[T] = deque()
        self._pending: asyncio.Future[list[T] | None] | None = None

    def __aiter__(self) -> "AsyncFeed[T]":
        return self

    async def __anext__(self) -> T:
        while not self._items:
            pending = self._pending = self._pending or self._fetch()
            await asyncio.wait([pending])
            if pending is not self._pending:
                continue  # Another task has taken this page.

            self._pending = None
            if (items := pending.result()) is None:
                raise StopAsyncIteration
            self._items.extend(items)
        return self._items.popleft()
