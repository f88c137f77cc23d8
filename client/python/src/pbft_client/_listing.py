"""Lists the keys of one moment, however many pages they need (docs/internals/client.md#the-libraries)."""

import asyncio
import time
from collections.abc import Awaitable, Callable

from ._errors import RefusedError, UnavailableError
from ._feed import PageState, Position
from ._follow import Pager

_ATTEMPTS = 5
_PAUSE = 0.05

# Such a function returns the page of keys that follows a key, and whether there are more.
KeysAfter = Callable[[bytes], Awaitable[tuple[list[bytes], bool]]]


async def list_keys(pager: Pager, prefix: bytes, keys_after: KeysAfter, deadline: float) -> list[bytes]:
    first, more = await keys_after(b"")
    if not more:
        return first

    for attempt in range(_ATTEMPTS):
        await asyncio.sleep(min(attempt * _PAUSE, deadline - time.monotonic()))
        start = (await pager.position()).next
        keys = await _read_pages(keys_after)
        end = (await pager.position()).next
        if start == end or await _apply_changes(pager, prefix, keys, start, end):
            return sorted(keys)

    raise UnavailableError(
        f"the list needs several pages, and the cluster changed while they were read, {_ATTEMPTS} times in a row; "
        "to make up for that, a client must be able to mirror the application kv or program (see docs/feeds.md): "
        "use page if the keys need not be those of one moment"
    )


async def _read_pages(keys_after: KeysAfter) -> set[bytes]:
    keys: list[bytes] = []
    more = True
    while more:
        page, more = await keys_after(keys[-1] if keys else b"")
        keys += page
    return set(keys)


async def _apply_changes(pager: Pager, prefix: bytes, keys: set[bytes], start: Position, end: Position) -> bool:
    """Turn keys that were read between two positions into those at the second, and report whether that was possible."""
    # Another application may store other keys than those that it lists. A position goes back only after a seal.
    if pager.cluster().config.state_machine not in ("kv", "program") or end.batch <= start.batch:
        return False

    at = start
    while at.batch < end.batch:
        try:
            page = await pager.changes(at.resume, prefix, end.batch - 1)
        except RefusedError:
            return False
        if page.state != PageState.ENTRIES:
            return False

        for change in page.entries:
            if change.next.batch >= end.batch:
                break
            if change.topic == "put":
                keys.add(change.op)
            else:
                keys.discard(change.op)
        at = page.next
    return True
