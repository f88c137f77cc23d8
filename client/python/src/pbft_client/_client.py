"""The public clients, which hand their calls to the loop of the current process."""

from __future__ import annotations

import math
import os
import time
import weakref
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import TypeVar

from ._answer import Subject
from ._atomic import AtomicResult, Condition, Step
from ._calls import Calls
from ._cluster import Cluster
from ._config import Config, as_config
from ._encoding import printable, to_bytes
from ._errors import ConfigError
from ._feed import Event, Gap, LogEntry, RawEntry
from ._follow import AsyncFeed, Follower, Pager, Source, next_items
from ._history import Change, End, History, Progress
from ._holder import Holder
from ._key import Key
from ._lock import Lock, PendingLock, take_async_lock, take_lock
from ._members import Members
from ._mirror import Delete, Mirror, Put, Reset, Synced
from ._page import Page
from ._relays import parse_relays
from ._request import client_of
from ._results import Answer, Receipt, SignedRequest
from ._runtime import Runtime, block, runtime, schedule
from ._writer import check_client_id

_DEFAULT_TIMEOUT = 30.0

T = TypeVar("T")


def _iterate(source: Source[T]) -> Iterator[T]:
    while (items := block(next_items(source))) is not None:
        yield from items


def _iterate_async(source: Source[T]) -> AsyncIterator[T]:
    return AsyncFeed(lambda: schedule(next_items(source)))


def _seconds(timeout: object) -> float:
    if not isinstance(timeout, int | float) or isinstance(timeout, bool) or math.isnan(timeout):
        raise ConfigError(f"timeout must be a number of seconds, got {printable(repr(timeout))}")
    return timeout


def _close(by_process: dict[Runtime, Calls]) -> None:
    for owner, calls in list(by_process.items()):
        calls.cluster.closed = True
        if owner.pid == os.getpid():
            owner.loop.call_soon_threadsafe(calls.cluster.close)


class _Base:
    def __init__(
        self,
        config: Config | str | os.PathLike[str],
        key: Key | str | os.PathLike[str] | None = None,
        *,
        client_id: str | None = None,
        urls: Sequence[str] = (),
        timeout: float = _DEFAULT_TIMEOUT,
        service: bool | None = None,
        group_writes: bool | None = None,
    ) -> None:
        for name, value in ("service", service), ("group_writes", group_writes):
            if not isinstance(value, bool | None):
                raise ConfigError(f"{name} must be True or False, got {printable(repr(value))}")
        config = as_config(config)
        key = key if key is None or isinstance(key, Key) else Key.load(key)
        self.client_id = client_id or (key.name if key else None) or ""
        if key and not self.client_id:
            raise ConfigError("set client_id to the name to which the key was granted")
        check_client_id(self.client_id)

        self._file = config
        self._key = key
        self._relays = parse_relays(urls)
        self._timeout = timeout
        self._service = (group_writes is None and "/" not in self.client_id) if service is None else service
        self._group_writes = bool(group_writes)
        self._by_process: dict[Runtime, Calls] = {}
        self._start(Members.of(config), closed=False)
        weakref.finalize(self, _close, self._by_process).atexit = False

    @property
    def config(self) -> Config:
        """The latest members that the client has verified. A later client can start from them."""
        return self._calls.cluster.config

    @property
    def _calls(self) -> Calls:
        """The client's state in this process. A forked child keeps nothing but the verified members."""
        if calls := self._by_process.get(runtime()):
            return calls
        inherited = list(self._by_process.values())[-1].cluster
        return self._start(inherited.members, inherited.closed)

    def _start(self, members: Members, closed: bool) -> Calls:
        cluster = Cluster(self._file, members, self._key, self.client_id.partition("/")[0], self._relays)
        cluster.closed = closed
        calls = self._by_process.setdefault(
            runtime(), Calls(cluster, self.client_id, self._group_writes, self._service)
        )
        if calls.cluster is cluster:  # Otherwise another thread was faster.
            runtime().loop.call_soon_threadsafe(cluster.start)
        return calls

    def _deadline(self, timeout: float | None) -> float:
        return time.monotonic() + _seconds(self._timeout if timeout is None else timeout)

    def _lock_deadline(self, wait: bool, timeout: float | None) -> float:
        if not isinstance(wait, bool):
            raise ConfigError(f"wait must be True or False, got {printable(repr(wait))}: limit the wait with timeout")
        if timeout is not None and _seconds(timeout) <= 0:
            raise ConfigError(f"timeout must be above 0, got {timeout}: to try only once, pass wait=False")
        return math.inf if wait and timeout is None else self._deadline(timeout)

    def _pager(self, timeout: float) -> Pager:
        return Pager(lambda: self._calls.cluster, _seconds(timeout))

    def _events(self, start: str, topic: str, timeout: float) -> Follower[Event]:
        return Follower(self._pager(timeout), Subject.EVENTS, start, RawEntry.event, topic)

    def _log(self, start: str, timeout: float) -> Follower[LogEntry]:
        return Follower(self._pager(timeout), Subject.LOG, start, RawEntry.operation)


class Client(_Base):
    """A client that believes only what enough replicas have signed. Threads and forked processes may share it.

    The calls of the kv application raise a ConfigError if the cluster runs the application log, etcd or program. Only
    `get`, `list` and `page` also read a program's entries, for which the key needs the right "backup".

    The client ignores HTTPS_PROXY.

    Args:
        config: The replicas to trust at first, or the path of pbft.yaml.
        key: The client's key, or the path of its file. Without one, the client cannot submit, and reads with the
            rights of the relay.
        client_id: The key's name, or an id below it such as "alice/billing". Any number of processes may share
            an id. The default is the name in the key. Without a key, it is the name of the relay's key.
        urls: The base URLs of relays, such as `pbft serve`, to call instead of the replicas. A user and a password in
            a URL are sent with HTTP's basic authentication, and there is no option for a client certificate. If a
            private authority has issued a relay's certificate, name the authority's in SSL_CERT_FILE. Python may still
            trust the system's authorities too, unless SSL_CERT_DIR names an empty directory.
        timeout: How long a call may take, in seconds. Each call can override it.
        service: Whether concurrent writes share their signatures, which is several times as fast, and processes that
            get in each other's way move to other ids of their name. It is on unless you set `group_writes`, or a
            `client_id` with a suffix. A write's result is verified all the same, but has no `proof` until you fetch
            one with `receipt`. `sign`, `send` and writes with a chosen number are not affected.
        group_writes: Like `service`, but every write stays under `client_id`.
    """

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def close(self) -> None:
        """End all calls and iterations, and close the connections. Locks are not released, but left to expire."""
        _close(self._by_process)

    def submit(
        self,
        op: str | bytes,
        *,
        check: bool = True,
        number: int | None = None,
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> Receipt:
        """Have an operation executed exactly once, and return its receipt.

        Calls with the same `idempotency_key`, from any process of this name, execute it only once, and all get the
        first receipt. After a crash or a retryable error, simply repeat such a call. The writes of the kv application
        take a key too.

        For each client id, either choose all numbers yourself or none. With `check=False`, a refusal is returned like
        any other result.

        Raises:
            ApplicationError: The result begins with ERROR, or a condition, a min or a cas of the store does not hold.
            UnknownOutcomeError: It may have been executed. After any other PbftError, this call has not executed it.
        """
        return block(self._calls.submit(to_bytes(op), number, check, idempotency_key, self._deadline(timeout)))

    def sign(self, op: str | bytes, *, number: int | None = None, timeout: float | None = None) -> SignedRequest:
        """Number and sign an operation without sending it, so that a program can store the request first."""
        return block(self._calls.writer(self.client_id).sign(to_bytes(op), number, self._deadline(timeout)))

    def send(
        self, request: SignedRequest, *, check: bool = True, sign_again: bool = False, timeout: float | None = None
    ) -> Receipt:
        """Send a signed request, which may have been sent before, and return its receipt.

        It raises the same errors as `submit`, or a NumberTakenError if the request can never be executed.

        With `sign_again`, a request that another key has signed gets this client's signature instead, and is still
        executed at most once. Use it after a change of key, and only for requests from a store that you trust.
        """
        writer = self._calls.writer(client_of(request))
        return block(writer.send(request, check, self._deadline(timeout), sign_again=sign_again))

    def read(self, op: str | bytes, *, check: bool = True, timeout: float | None = None) -> Answer:
        """Return the current result of a read-only operation.

        Raise a RefusedError with the code FAILED_PRECONDITION if the operation would write, and an ApplicationError as
        `submit` does.
        """
        return block(self._calls.read(to_bytes(op), check, self._deadline(timeout)))

    def get(self, key: str | bytes, *, timeout: float | None = None) -> bytes | None:
        """Return the value of a key of kv or of a program, or None if there is none.

        Concurrent gets of kv share one signed answer.
        """
        return block(self._calls.get(key, self._deadline(timeout)))

    def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        ttl_seconds: float | None = None,
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> Receipt:
        """Store a value in the kv application. Raise an ApplicationError if it refuses.

        The key expires after `ttl_seconds`. Without that, it does not expire, even if it was going to.
        """
        return block(self._calls.put(key, to_bytes(value), ttl_seconds, idempotency_key, self._deadline(timeout)))

    def delete(self, key: str | bytes, *, idempotency_key: str | None = None, timeout: float | None = None) -> bool:
        """Delete a key of the kv application, and report whether it existed."""
        return block(self._calls.delete(key, idempotency_key, self._deadline(timeout)))

    def cas(
        self,
        key: str | bytes,
        old: str | bytes | None,
        new: str | bytes,
        *,
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> bool:
        """Store `new` in the kv application only if the key's value is `old`, and report whether it was.

        If `old` is None, the key must not exist.
        """
        return block(self._calls.cas(key, old, new, idempotency_key, self._deadline(timeout)))

    def add(
        self,
        key: str | bytes,
        amount: int,
        *,
        min: int | None = None,
        ttl_seconds: float | None = None,
        from_floor: bool = False,
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> int:
        """Add to the decimal integer under a key of the kv application, and return the sum. An absent key counts as 0.

        If this creates the key, it expires after `ttl_seconds`. An existing key keeps its expiry. With
        `from_floor`, a lower value is first raised to the floor that the last restore has set, so that no sum repeats.

        Raises:
            ConditionError: The sum would be lower than `min`.
        """
        deadline = self._deadline(timeout)
        return block(self._calls.add(key, amount, min, ttl_seconds, from_floor, idempotency_key, deadline))

    def atomic(
        self,
        steps: Sequence[Step],
        *,
        conditions: Sequence[Condition] = (),
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> AtomicResult:
        """Run steps in the kv application if all conditions hold. Either all steps take effect or none does.

        The steps and conditions are dicts with the fields of docs/kv.md. If all steps are gets, this is a read.

        Raises:
            ConditionError: A condition does not hold, or an add would fall below its min.
            ApplicationError: The application has refused a step.
        """
        return block(self._calls.atomic(steps, conditions, idempotency_key, self._deadline(timeout)))

    def list(self, prefix: str | bytes = "", *, timeout: float | None = None) -> list[str]:
        """Return the keys of kv or of a program that have a prefix, in order, as they were at one moment.

        Raises:
            UnavailableError: They need several pages, the cluster keeps changing, and this client cannot mirror.
        """
        return block(self._calls.keys(prefix, self._deadline(timeout)))

    def page(
        self,
        prefix: str | bytes = "",
        *,
        after: str | bytes = "",
        limit: int = 1000,
        values: bool = False,
        timeout: float | None = None,
    ) -> Page:
        """Return up to `limit` keys of kv or of a program that have a prefix and follow `after`, in order.

        This is a single read, so a large page may end early. The limit can be at most 1,000.
        """
        return block(self._calls.page(prefix, after, limit, values, self._deadline(timeout)))

    def lock(
        self,
        key: str | bytes,
        *,
        ttl_seconds: float | None = None,
        counter: str | bytes | None = None,
        wait: bool = True,
        timeout: float | None = None,
    ) -> Lock:
        """Take a lock in the kv application, which then renews itself. Use it in a `with` statement, or release it.

        Waiters only read while the lock is held. Those of one client get it in order, and different clients in no
        particular order. A client that has kept it busy for five seconds leaves it free for one. It is not reentrant.

        Args:
            ttl_seconds: How long the lock outlasts a holder that has crashed. With the usual settings, the default is
                35, and the minimum is 19.5. Both grow with the margin by which a faulty primary can shorten it, which
                is 2 * max_drift + view_change_timeout + 250 ms.
            counter: The key that counts the fencing numbers. The default is the lock's key followed by "/fence".
            wait: Whether to wait while somebody else holds the lock.
            timeout: How long the call may take, in seconds. If it waits, there is no limit by default. It takes up to
                two seconds more to release what a write with an unknown outcome may have taken.

        Raises:
            LockedError: Somebody else holds the lock.
        """
        holder = Holder(self._calls, self.client_id, key, ttl_seconds, counter)
        return take_lock(holder, wait, self._lock_deadline(wait, timeout), self._deadline)

    def receipt(self, number: int, *, client_id: str | None = None, timeout: float | None = None) -> Receipt:
        """Return the receipt for an earlier request of this client, or of another client id."""
        return block(self._calls.receipt(client_id, number, self._deadline(timeout)))

    def position(self, *, timeout: float | None = None) -> str:
        """Return a position in both feeds that follows all that this client has seen, and precedes all future items.

        Like the `resume` of an item, it names its history, as in "12.0@...".
        """
        return block(self._calls.position(self._deadline(timeout)))

    def events(self, start: str = "1.0", *, topic: str = "", timeout: float = math.inf) -> Iterator[Event | Gap]:
        """Yield each event whose topic begins with `topic` exactly once and in order, and wait for more at the end.

        `start` is the `resume` of the last item that you have handled, a position such as "12.3", or "now", which is
        when the iteration begins. The timeout limits how long the cluster may be unreachable.

        Raises:
            OtherHistoryError: A restore or a seal has dropped batches that came before `start`, or that were yielded,
                or `start` is a plain position that it may have used again.
        """
        yield from _iterate(self._events(start, topic, timeout))

    def log(self, start: str = "1.0", *, timeout: float = math.inf) -> Iterator[LogEntry | Gap]:
        """Like `events`, but yield the executed operations with their results."""
        yield from _iterate(self._log(start, timeout))

    def mirror(
        self, prefix: str | bytes = "", start: str | None = None, *, timeout: float = math.inf
    ) -> Iterator[Reset | Put | Delete | Synced]:
        """Yield the entries whose keys have a prefix, and then every change to them.

        This needs the right "backup" or, for kv, any right that allows reading.

        Apply the items to your copy in order. At each Synced, and only then, the copy equals the state after one batch.
        The first Synced reflects every write that was answered before the iteration began. While only other keys
        change, one for the latest batch follows about once a second, so you can wait for the batch of your own write.

        To continue a stored copy, pass the mark of its last Synced as `start`. A fresh copy begins with a Reset, which
        can also come later, if the changes are no longer available or a restore or a seal has dropped some.

        The timeout limits how long the cluster may be unreachable.
        """
        yield from _iterate(Mirror(self._pager(timeout), prefix, start))

    def history(
        self, key: str | bytes, start: str | None = None, *, timeout: float = 60
    ) -> Iterator[Change | Gap | Progress | End]:
        """Yield the changes of an entry with their authors, oldest first, and then End.

        This needs the right "history" and, for a program, also "backup". A Gap stands for batches whose changes are
        unknown. A long search yields a Progress about once a second. To continue an earlier one, pass the `resume` of
        its last item as `start`. The timeout limits the wait for each part of the search.
        """
        yield from _iterate(History(self._pager(timeout), key, start))


class AsyncClient(_Base):
    """The same as `Client`, for asyncio. It may be created before any event loop runs, and used from several.

    A write that is cancelled may still be executed. To learn its outcome, set `timeout` instead of cancelling it.
    """

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.close()

    async def close(self) -> None:
        """See `Client.close`."""
        _close(self._by_process)

    async def submit(
        self,
        op: str | bytes,
        *,
        check: bool = True,
        number: int | None = None,
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> Receipt:
        """See `Client.submit`."""
        return await schedule(self._calls.submit(to_bytes(op), number, check, idempotency_key, self._deadline(timeout)))

    async def sign(self, op: str | bytes, *, number: int | None = None, timeout: float | None = None) -> SignedRequest:
        """See `Client.sign`."""
        return await schedule(self._calls.writer(self.client_id).sign(to_bytes(op), number, self._deadline(timeout)))

    async def send(
        self, request: SignedRequest, *, check: bool = True, sign_again: bool = False, timeout: float | None = None
    ) -> Receipt:
        """See `Client.send`."""
        writer = self._calls.writer(client_of(request))
        return await schedule(writer.send(request, check, self._deadline(timeout), sign_again=sign_again))

    async def read(self, op: str | bytes, *, check: bool = True, timeout: float | None = None) -> Answer:
        """See `Client.read`."""
        return await schedule(self._calls.read(to_bytes(op), check, self._deadline(timeout)))

    async def get(self, key: str | bytes, *, timeout: float | None = None) -> bytes | None:
        """See `Client.get`."""
        return await schedule(self._calls.get(key, self._deadline(timeout)))

    async def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        ttl_seconds: float | None = None,
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> Receipt:
        """See `Client.put`."""
        deadline = self._deadline(timeout)
        return await schedule(self._calls.put(key, to_bytes(value), ttl_seconds, idempotency_key, deadline))

    async def delete(
        self, key: str | bytes, *, idempotency_key: str | None = None, timeout: float | None = None
    ) -> bool:
        """See `Client.delete`."""
        return await schedule(self._calls.delete(key, idempotency_key, self._deadline(timeout)))

    async def cas(
        self,
        key: str | bytes,
        old: str | bytes | None,
        new: str | bytes,
        *,
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> bool:
        """See `Client.cas`."""
        return await schedule(self._calls.cas(key, old, new, idempotency_key, self._deadline(timeout)))

    async def add(
        self,
        key: str | bytes,
        amount: int,
        *,
        min: int | None = None,
        ttl_seconds: float | None = None,
        from_floor: bool = False,
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> int:
        """See `Client.add`."""
        deadline = self._deadline(timeout)
        return await schedule(self._calls.add(key, amount, min, ttl_seconds, from_floor, idempotency_key, deadline))

    async def atomic(
        self,
        steps: Sequence[Step],
        *,
        conditions: Sequence[Condition] = (),
        idempotency_key: str | None = None,
        timeout: float | None = None,
    ) -> AtomicResult:
        """See `Client.atomic`."""
        return await schedule(self._calls.atomic(steps, conditions, idempotency_key, self._deadline(timeout)))

    async def list(self, prefix: str | bytes = "", *, timeout: float | None = None) -> list[str]:
        """See `Client.list`."""
        return await schedule(self._calls.keys(prefix, self._deadline(timeout)))

    async def page(
        self,
        prefix: str | bytes = "",
        *,
        after: str | bytes = "",
        limit: int = 1000,
        values: bool = False,
        timeout: float | None = None,
    ) -> Page:
        """See `Client.page`."""
        return await schedule(self._calls.page(prefix, after, limit, values, self._deadline(timeout)))

    def lock(
        self,
        key: str | bytes,
        *,
        ttl_seconds: float | None = None,
        counter: str | bytes | None = None,
        wait: bool = True,
        timeout: float | None = None,
    ) -> PendingLock:
        """See `Client.lock`. Use the result in an `async with` statement, or await it to get an AsyncLock."""
        holder = Holder(self._calls, self.client_id, key, ttl_seconds, counter)
        return PendingLock(take_async_lock(holder, wait, self._lock_deadline(wait, timeout), self._deadline))

    async def receipt(self, number: int, *, client_id: str | None = None, timeout: float | None = None) -> Receipt:
        """See `Client.receipt`."""
        return await schedule(self._calls.receipt(client_id, number, self._deadline(timeout)))

    async def position(self, *, timeout: float | None = None) -> str:
        """See `Client.position`."""
        return await schedule(self._calls.position(self._deadline(timeout)))

    def events(self, start: str = "1.0", *, topic: str = "", timeout: float = math.inf) -> AsyncIterator[Event | Gap]:
        """See `Client.events`. Cancelling the wait for an item neither loses it nor ends the iteration."""
        return _iterate_async(self._events(start, topic, timeout))

    def log(self, start: str = "1.0", *, timeout: float = math.inf) -> AsyncIterator[LogEntry | Gap]:
        """See `Client.log`."""
        return _iterate_async(self._log(start, timeout))

    def mirror(
        self, prefix: str | bytes = "", start: str | None = None, *, timeout: float = math.inf
    ) -> AsyncIterator[Reset | Put | Delete | Synced]:
        """See `Client.mirror`. Cancelling the wait for an item neither loses it nor ends the iteration."""
        return _iterate_async(Mirror(self._pager(timeout), prefix, start))

    def history(
        self, key: str | bytes, start: str | None = None, *, timeout: float = 60
    ) -> AsyncIterator[Change | Gap | Progress | End]:
        """See `Client.history`."""
        return _iterate_async(History(self._pager(timeout), key, start))
