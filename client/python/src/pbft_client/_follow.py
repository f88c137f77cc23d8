"""Fetches the verified pages of a feed, one after the other."""

import asyncio
import re
import time
from collections import deque
from collections.abc import Callable
from typing import Generic, Protocol, TypeVar

from ._answer import Question, Subject
from ._cluster import PATIENCE, Cluster
from ._encoding import printable
from ._errors import ConfigError, OtherHistoryError, RefusedError, UnavailableError
from ._failover import Attempt
from ._feed import Gap, Page, PageState, RawEntry, parse_page
from ._transport import Endpoint

_LONG_POLL = 5  # How long a replica holds the question for a page while there is nothing new.
_STAMPS_SINCE = 7  # Every replica that runs this version of the rules can stamp its pages.

T = TypeVar("T")


class Pager:
    """Asks the questions of one iteration. It looks the cluster up each time, because the process may have forked."""

    def __init__(self, cluster: Callable[[], Cluster], timeout: float) -> None:
        self.cluster = cluster
        self._timeout = timeout
        self._slow: Endpoint | None = None

    async def ask(
        self, subject: Subject, op: bytes, parse: Callable[[bytes], T], is_short: Callable[[T], bool] = lambda _: False
    ) -> T:
        """Ask a question that the replicas answer at once."""
        return await self._call(lambda to: self._ask_at(to, subject, op, parse), is_short, None, declines=True)

    async def position(self, resume: str = "") -> Page:
        """Ask whether a position is in the cluster's history. Without one, the page's next position is the present."""
        return await self.ask(Subject.POSITION, resume.encode(), lambda result: parse_page(result, True))

    async def page(self, subject: Subject, position: str, suffix: bytes = b"") -> Page:
        """Wait for the page that begins at a position."""
        cluster = self.cluster()
        executed = cluster.executed
        plain, _, stamp = position.partition("@")

        async def attempt(endpoint: Endpoint) -> Page:
            try:
                op = f"{plain}@{stamp}".encode() + suffix
                return await self._ask_at(endpoint, subject, op, lambda result: parse_page(result, True))
            except RefusedError as error:
                # Refusals are not signed, so they must not cost a stamp unless some replicas may really lack stamps.
                optional = not stamp and subject != Subject.CHANGES and cluster.config.rules_version < _STAMPS_SINCE
                if not optional or error.code not in ("INVALID_ARGUMENT", "UNAVAILABLE"):
                    raise
            return await self._ask_at(endpoint, subject, plain.encode(), lambda result: parse_page(result, False))

        def is_short(page: Page) -> bool:
            return page.next.batch <= executed

        return await self._call(attempt, is_short, _LONG_POLL + PATIENCE, declines=subject == Subject.CHANGES)

    async def _ask_at(self, endpoint: Endpoint, subject: Subject, op: bytes, parse: Callable[[bytes], T]) -> T:
        cluster = self.cluster()
        await cluster.reconfirm_at(endpoint)
        answer = await cluster.ask_at(endpoint, Question(subject, op))
        return parse(answer.result)

    async def _call(
        self, attempt: Attempt[T], is_short: Callable[[T], bool], patience: float | None, declines: bool
    ) -> T:
        async def served(endpoint: Endpoint) -> tuple[T, Endpoint]:
            return await attempt(endpoint), endpoint

        deadline = time.monotonic() + self._timeout + _LONG_POLL
        value, endpoint = await self.cluster().call(
            deadline, served, patience=patience, declines=declines, after=self._slow
        )
        self._slow = endpoint if is_short(value) else None  # Short pages must not let one replica hold us back.
        return value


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
    """Follows the log or the events. The function `pick` converts an entry, or returns None to skip it."""

    def __init__(self, pager: Pager, subject: Subject, start: str, pick: Callable[[RawEntry], T | None]) -> None:
        self.pager = pager
        self._subject = subject
        self._position = start
        self._pick = pick

    async def step(self) -> list[T | Gap]:
        if self._position == "now":
            self._position = (await self.pager.position()).next.resume

        position = self._position
        if not isinstance(position, str) or not re.fullmatch(r"[0-9]+(\.[0-9]+)?(@([0-9a-fA-F]{32})?)?", position):
            got = printable(repr(position))
            raise ConfigError(f'a position must look like "12.3", or be "now" or the resume of an item, got {got}')

        page = await self.pager.page(self._subject, position)
        if page.state == PageState.OTHER_HISTORY:
            raise OtherHistoryError(
                f"position {position} belongs to another history: the cluster has been restored from a backup, "
                "or sealed with a loss of batches or a change of their results, since. "
                "Rebuild what you derived from the feed, or follow from a plain position"
            )
        if page.state == PageState.IDLE:
            return []

        self._position = page.next.resume
        if page.state == PageState.GAP:
            return [Gap(position.partition("@")[0], page.next.plain, page.next.resume)]
        return [item for item in map(self._pick, page.entries) if item is not None]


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
