"""Lists the changes of one key, with their authors (docs/internals/mirror.md)."""

import time
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from datetime import datetime
from typing import Literal

from ._answer import Subject
from ._encoding import printable, to_bytes
from ._errors import ConfigError, check
from ._feed import Gap, Page, PageState, Position, RawEntry, parse_page
from ._follow import POSITION, Pager, other_history
from ._refusal import MAX_KEY
from ._results import as_text

_PROGRESS_INTERVAL = 1.0
_SEARCH_PATIENCE = 2.0  # A busy replica takes about this long for a page.


@dataclass(frozen=True)
class Change:
    """A put or a delete of an entry."""

    type: Literal["put", "delete"]
    position: str
    """The batch, and the index among all its changes, such as "12.3"."""
    time: datetime
    client: str | None
    """The client id of the request, unless the change has a cause."""
    number: int | None
    """The number of that request. Pass it to `receipt`, together with the client id."""
    organisation: str | None
    """The organisation that the client belonged to at the time, if that is known."""
    cause: str | None
    """What has made a change that has no request: "expiry", "timer" or "upgrade"."""
    value: bytes | None
    """The value of a put."""
    resume: str = field(default="", compare=False)
    """Store this, and pass it as `start` to continue after this item."""

    @property
    def text(self) -> str | None:
        """The value as text. It raises a UnicodeDecodeError if that is not UTF-8."""
        return None if self.value is None else as_text(self.value, "value")


@dataclass(frozen=True)
class Progress:
    """A long search has finished with the batch `searched`, and will end with the batch `last`."""

    searched: int
    last: int
    resume: str = field(default="", compare=False)
    """Store this, and pass it as `start` to continue after this item."""


@dataclass(frozen=True)
class End:
    """The search is complete, up to the batch `last`."""

    last: int
    resume: str = field(default="", compare=False)
    """Store this, and pass it as `start` to get only the later changes."""


Item = Change | Gap | Progress | End


def _to_change(entry: RawEntry) -> Change:
    check(entry.topic in ("put", "delete") and entry.value is not None, "a change is neither a put nor a delete")
    position, _, at = entry.place()
    who = entry.op.decode() or None  # This is the client's organisation, or the cause if there is no client.
    return Change(
        type="put" if entry.topic == "put" else "delete",
        position=position,
        time=at,
        client=entry.client or None,
        number=entry.number if entry.client else None,
        organisation=who if entry.client else None,
        cause=None if entry.client else who,
        value=entry.value if entry.topic == "put" else None,
        resume=entry.next.resume,
    )


def _is_gap(page: Page) -> bool:
    return page.state == PageState.GAP


class History:
    """The state of one call of `history`."""

    def __init__(self, pager: Pager, key: str | bytes, start: str | None) -> None:
        self.pager = pager
        self._key = to_bytes(key, "surrogateescape")
        if len(self._key) > MAX_KEY:
            raise ConfigError(f"a key may have at most {MAX_KEY} bytes, got {len(self._key)}")

        self._at = "1.0" if start is None or start == "" else start
        if not isinstance(self._at, str) or not POSITION.fullmatch(self._at):
            raise ConfigError(f'start must look like "12.3", or be the resume of an item, got {printable(repr(start))}')
        if int(self._at.partition("@")[0].partition(".")[0]) == 0:  # There is no batch 0.
            self._at = "1.0"
        self._steps = self._run()

    async def step(self) -> list[Item]:
        return await anext(self._steps)

    async def _run(self) -> AsyncIterator[list[Item]]:
        if self._at != "1.0":
            await self.pager.check(self._at)
        last = (await self.pager.position()).next.batch - 1
        start = self._at.partition("@")[0]
        batch, _, index = start.partition(".")
        if (int(batch), int(index or 0)) > (last + 1, 0):
            raise ConfigError(f"position {start} is in the future: the cluster's last batch is {last}")

        reported = time.monotonic()
        gap: tuple[str, Position] | None = None  # The cursor before the gap, and its end so far.
        done = False

        while not done:
            position = self._at
            page = await self._next_page(last)
            self._at = page.next.resume
            done = page.next.batch > last

            # Replicas end a gap at different batches, so it is held back until its true end is known.
            if _is_gap(page):
                gap = (gap[0] if gap else position, page.next)
                if not done:
                    continue

            items: list[Item] = [await self.pager.pass_gap(*gap)] if gap else []
            gap = None
            items += map(_to_change, page.entries)
            if done:
                items.append(End(last, items[0].resume if _is_gap(page) else self._at))
            elif time.monotonic() - reported >= _PROGRESS_INTERVAL:
                items.append(Progress(page.next.batch - 1, last, self._at))
                reported = time.monotonic()
            yield items

    async def _next_page(self, last: int) -> Page:
        # A replica says where its gap ends, so a faulty one could lead the search through it a batch at a time.
        op = f"{self._at} {last} ".encode() + self._key
        page = await self.pager.ask(Subject.WRITES, op, parse_page, _is_gap, _SEARCH_PATIENCE)
        if page.state == PageState.OTHER_HISTORY:
            raise other_history(self._at, page)
        return page
