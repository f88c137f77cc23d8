"""Takes, renews and releases a lock by the recipe in docs/kv.md. Its coroutines run on the loop of the process."""

import asyncio
import logging
import os
import random
import secrets
import time
from collections.abc import Callable, Coroutine
from contextlib import AsyncExitStack, nullcontext
from typing import Any, NamedTuple

from ._atomic import AtomicResult, Condition, Step, encode_seconds
from ._calls import Calls
from ._encoding import printable
from ._errors import (
    ApplicationError,
    ConditionError,
    ConfigError,
    LockedError,
    PbftError,
    UnavailableError,
    UnknownOutcomeError,
)
from ._kv import decode_key, encode_key
from ._line import Line
from ._places import Place

_MAX_KEY = 256  # A key that expires can be no longer.
_EARLY_TIMERS = 0.25  # A faulty primary can set the agreed time this far ahead.

_POLL_PAUSE = 0.35  # Up to as much again is added at random, so that waiters rarely find the lock free together.
_CLOCK_CHECK = 0.1  # A timer alone would be late after the machine has slept.
_RENEWAL_PAUSE = 0.5
_RELEASE_GRACE = 2.0  # How long a caller that does not have the lock still waits for a release.

log = logging.getLogger("pbft_client")

_tasks: set[asyncio.Task[Any]] = set()  # The loop does not keep its tasks alive.


def _spawn(work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    task = asyncio.create_task(work)
    _tasks.add(task)
    task.add_done_callback(_tasks.discard)
    return task


class _Instant(NamedTuple):
    monotonic: float
    wall: float

    def age(self) -> float:
        """The monotonic clock may stand still while the machine sleeps, and the wall clock may be set back."""
        return max(time.monotonic() - self.monotonic, time.time() - self.wall)


def _now() -> _Instant:
    return _Instant(time.monotonic(), time.time())


class Holder:
    """One call that wants a lock, and then has it. Any thread may call `held`."""

    _line: Line

    def __init__(self, calls: Calls, key: str | bytes, ttl_seconds: float, counter: str | bytes | None) -> None:
        config = calls.cluster.config
        if config.state_machine not in ("", "kv"):
            raise ConfigError(
                f"a lock needs the application kv, but the cluster runs {printable(config.state_machine)!r}: "
                'create another cluster with "pbftd init DIR --app kv"'
            )
        calls.writer()  # A client without a key should not learn that only after a long wait.

        self._key = encode_key(key)
        self._counter = self._key + b"/fence" if counter is None else encode_key(counter)
        if len(self._key) > _MAX_KEY:
            raise ConfigError(f"the key of a lock must have at most {_MAX_KEY} bytes, got {len(self._key)}")
        if self._counter == self._key:
            raise ConfigError("the counter of a lock must be another key")

        encode_seconds(ttl_seconds)
        margin = config.max_drift + config.view_change_timeout + _EARLY_TIMERS
        if ttl_seconds < round(2 * margin, 6):
            raise ConfigError(
                f"the ttl_seconds of a lock must be at least {2 * margin:g}, got {ttl_seconds:g}: a faulty primary can "
                f"shorten it by {margin:g} s, which is max_drift + view_change_timeout + 250 ms"
            )

        self._calls = calls
        self._pid = os.getpid()
        self.name = repr(printable(decode_key(self._key)))
        self._ttl = ttl_seconds
        self._safe = ttl_seconds - margin  # The key certainly lasts this long after a write was first sent.

        # A write that has been given up on can still take the lock at any time. Its token is known by this prefix.
        self._prefix = secrets.token_hex(8) + "-"
        self._claim: str | None = None  # The latest token that the key may hold.

        self.token = ""
        self.fence = 0
        self.on_end: Callable[[], None] = lambda: None  # It may be called from any thread, and more than once.
        self._sent = _now()
        self._ended = False
        self._disproved = False  # Whether the cluster has said that the key no longer holds the token.

    def held(self) -> bool:
        # A forked child would not notice that its parent releases the lock.
        if self._calls.cluster.closed or os.getpid() != self._pid:
            self._end()
        elif not self._ended and self._sent.age() >= self._safe:
            self._end()
            log.warning("the lock %s may have been lost: it was not renewed within %g s", self.name, self._safe)
        return not self._ended

    def _end(self) -> None:
        self._ended = True
        self.on_end()

    async def acquire(self, wait: bool, deadline: float) -> None:
        """Take the lock, and keep renewing it. After any exception, the caller must call `release`."""
        self._line = self._calls.lock_lines.setdefault(self._key, Line())
        if wait:
            await self._queue(deadline)
        else:
            await self._try(deadline)
        _spawn(self._watch(_spawn(self._keep())))

    async def _queue(self, deadline: float) -> None:
        """Wait behind the client's other waiters, and then for the lock."""
        async with AsyncExitStack() as turn:
            try:
                await turn.enter_async_context(self._line.front.enter(deadline))
            except PbftError:
                unknown = UnavailableError(f"the cluster has not said in time whether the lock {self.name} is free")
                raise self._give_up(unknown) from None
            await self._wait(deadline)

    async def _wait(self, deadline: float) -> None:
        """Try until the lock is taken, or until trying again is of no use."""
        while True:
            await self._line.make_way(deadline - time.monotonic())
            try:
                return await self._try(deadline)
            except PbftError as error:
                is_gone = isinstance(error, UnknownOutcomeError) and error.executed
                if not (error.retryable or is_gone):
                    raise
                failure = error

            await self._line.pause(min(_POLL_PAUSE * (1 + random.random()), deadline - time.monotonic()))
            if time.monotonic() >= deadline:
                raise self._give_up(failure)

    def _give_up(self, otherwise: PbftError) -> PbftError:
        """Return the error for a wait whose time is up. It blames a holder if there has been one lately."""
        return self._locked() if self._line.held_lately() and not self._claim else otherwise

    def _locked(self) -> LockedError:
        return LockedError(f"somebody else holds the lock {self.name}")

    async def _try(self, deadline: float) -> None:
        """Take the lock if a read shows that it is free."""
        (holder,) = (await self._calls.atomic([{"op": "get", "key": self._key}], (), None, deadline)).values
        if holder is not None and not holder.startswith(self._prefix.encode()):
            self._line.note_holder()
            raise self._locked()

        try:
            if holder is not None:
                await self._write_if(holder, {"op": "delete", "key": self._key}, deadline)
            await self._take(deadline)
        except ConditionError:
            self._line.note_holder()
            raise self._locked() from None

    async def _take(self, deadline: float) -> None:
        """Make one attempt with a fresh token."""
        earlier = self._claim
        token = self._claim = self._prefix + secrets.token_hex(16)
        steps: list[Step] = [self._put(token), {"op": "add", "key": self._counter, "amount": 1}]
        free: Condition = {"key": self._key, "exists": False}

        # A slower write would leave the holder too little time for its first renewal.
        limit = self._safe / 2
        sent = _now()
        try:
            result = await self._write(steps, free, min(deadline, sent.monotonic + limit))
        except PbftError as error:
            if not isinstance(error, UnknownOutcomeError):
                self._claim = earlier
            raise
        if sent.age() > limit:
            raise UnavailableError(f"taking the lock {self.name} took more than {limit:g} s, so it was given up")

        self._line.note_taken()
        self.token = token
        self.fence = int(result.values[1] or b"")
        self._sent = sent

    def _put(self, token: str) -> Step:
        return {"op": "put", "key": self._key, "value": token, "ttl_seconds": self._ttl}

    async def _write_if(self, token: str | bytes, step: Step, deadline: float, place: Place = Place.IN_TURN) -> None:
        """Run a step if the key holds a token, and otherwise raise a ConditionError."""
        await self._write([step], {"key": self._key, "value": token}, deadline, place)

    async def _write(
        self, steps: list[Step], condition: Condition, deadline: float, place: Place = Place.IN_TURN
    ) -> AtomicResult:
        try:
            return await self._calls.atomic(steps, [condition], None, deadline, place)
        except ApplicationError as error:  # The caller has never seen these steps.
            text = str(error).replace("ERROR steps[0]", "ERROR the lock's key")
            error.args = (text.replace("ERROR steps[1]", "ERROR the counter"),)
            raise

    async def _watch(self, keeper: asyncio.Task[None]) -> None:
        """End the lock when its time is up, even if nobody asks."""
        while self.held():
            await asyncio.sleep(min(self._safe - self._sent.age(), _CLOCK_CHECK))
        keeper.cancel()

    async def _keep(self) -> None:
        """Renew the lock whenever a third of its safe time has passed. That leaves the rest for a change of primary."""
        while self.held():
            if (early := self._safe / 3 - self._sent.age()) > 0:
                await asyncio.sleep(min(early, _CLOCK_CHECK))
                continue

            sent = _now()
            try:
                await self._write_if(self.token, self._put(self.token), sent.monotonic + self._safe, Place.FIRST)
            except ConditionError:
                if self.held():
                    self._end()
                    log.warning("the lock %s has expired, or somebody has deleted or overwritten it", self.name)
            except PbftError as error:
                level = logging.WARNING if isinstance(error, ApplicationError) else logging.INFO
                log.log(level, "renewing the lock %s: %s", self.name, error)
                await asyncio.sleep(_RENEWAL_PAUSE)
            else:
                if self.held():  # A late answer must not revive a lock that has lapsed.
                    self._sent = sent

    async def release(self, deadline: float) -> bool:
        """Delete the key if it holds this holder's token, and report whether the lock was held until now."""
        was_held = bool(self.token) and self.held()
        self._end()

        token, self._claim = self._claim, None
        if token and os.getpid() == self._pid:
            # The deadline only limits the wait. The write goes on for as long as it could be of use.
            patience = deadline - time.monotonic()
            deletion = _spawn(self._delete(token))
            await asyncio.wait([deletion], timeout=patience if was_held else min(patience, _RELEASE_GRACE))
        return was_held and not self._disproved

    async def abandon(self) -> None:
        """Release what a call that has failed or was interrupted may have taken."""
        self._end()
        await self.release(time.monotonic() + _RELEASE_GRACE)

    async def _delete(self, token: str) -> None:
        deadline = time.monotonic() + self._ttl
        with self._line.releasing() if self.token else nullcontext():
            try:
                await self._write_if(token, {"op": "delete", "key": self._key}, deadline, Place.LAST)
            except ConditionError:
                self._disproved = True
            except PbftError as error:
                log.warning("the lock %s is left to expire: %s", self.name, error)
