"""Bounds what a client holds of the responses from one address, however many of them arrive at once."""

import asyncio
from collections import defaultdict

from ._errors import check

FREE = 64 << 10  # Each attempt may receive this much without waiting, so small responses never queue behind large ones.
POOL = 32 << 20  # Beyond that, the attempts at an address share this much.
MAX_RESPONSE = 96 << 20  # One of them at a time may leave the pool and receive this much, so that one can always end.


class _Account:
    def __init__(self) -> None:
        self.pooled = 0
        self.outsider: Share | None = None  # The share that has left the pool.
        self.freed = asyncio.Event()


class Share:
    """What one attempt has received. It is charged until the attempt ends, since it may be unverified until then."""

    def __init__(self, account: _Account) -> None:
        self._account = account
        self._size = 0
        self._pooled = 0
        self._ended = False

    @property
    def large(self) -> bool:
        return self._size > FREE

    async def add(self, size: int) -> None:
        """Wait until there is room for more bytes. The sender is held up meanwhile, because nothing is read."""
        self._size += size
        check(self._size <= MAX_RESPONSE, f"the response exceeds the limit of {MAX_RESPONSE} bytes")

        account = self._account
        while (lacking := self._size - FREE - self._pooled) > 0 and account.outsider is not self:
            check(not self._ended, "the response is no longer needed")
            if account.pooled + lacking <= POOL:
                account.pooled += lacking
                self._pooled += lacking
            elif account.outsider is None:
                account.outsider = self
                self._leave_pool()
            else:
                await account.freed.wait()

    def end(self) -> None:
        self._ended = True
        if self._account.outsider is self:
            self._account.outsider = None
        if self.large:
            self._leave_pool()

    def _leave_pool(self) -> None:
        account = self._account
        account.pooled -= self._pooled
        self._pooled = 0
        account.freed.set()
        account.freed.clear()


class Intake:
    """The shares of all attempts. Each attempt is a task of its own."""

    def __init__(self) -> None:
        self._accounts: defaultdict[str, _Account] = defaultdict(_Account)
        self._shares: dict[tuple[object, str], Share] = {}

    def share(self, url: str) -> Share:
        """Return the current task's share of what an address may send."""
        task = asyncio.current_task()
        assert task
        key = task, url
        if key not in self._shares:
            self._shares[key] = Share(self._accounts[url])
            task.add_done_callback(lambda done: self._shares.pop((done, url)).end())
        return self._shares[key]
