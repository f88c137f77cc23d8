import asyncio
import gc
import math
import time
import unittest
import weakref
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace
from typing import Any
from unittest import mock

from pbft_client import (
    Answer,
    ApplicationError,
    Client,
    ConditionError,
    ConfigError,
    LockedError,
    LockLostError,
    UnavailableError,
    UnknownOutcomeError,
)
from pbft_client._holder import Holder
from pbft_client._lock import PendingLock, take_async_lock, take_lock
from pbft_client._places import Place

PATIENCE = 120
SAFE = 22.75  # This is how long a lock with the default settings is held without a renewal.
NOTHING: Any = {"client": "a", "number": 1}


class FakeCalls:
    """Holds one lock, which never expires. The clocks move only when the test says so."""

    def __init__(self) -> None:
        config = SimpleNamespace(state_machine="kv", max_drift=5, view_change_timeout=2)
        self.cluster = SimpleNamespace(config=config, closed=False)
        self.holder: bytes | None = None
        self.ttl: float | None = None
        self.fence = 0
        self.reads = 0
        self.writes = 0
        self.lock_lines: dict[bytes, object] = {}
        self.clocks = {"monotonic": 0.0, "time": 0.0}
        self.answer: Callable[[], Awaitable[None]] | None = None  # It runs before the next write is answered.

    def writer(self) -> None:
        pass

    async def atomic(self, steps: list[Any], conditions: list[Any], *_: object) -> SimpleNamespace:
        if not conditions:
            self.reads += 1
            return SimpleNamespace(values=(self.holder,))

        self.writes += 1
        expected = conditions[0].get("value")
        if self.holder != (expected.encode() if isinstance(expected, str) else expected):
            raise ConditionError(Answer(b"", 1, 0, (), ""), 0)
        self.holder = steps[0]["value"].encode() if "value" in steps[0] else None
        self.ttl = steps[0].get("ttl_seconds")
        self.fence += len(steps) - 1

        answer, self.answer = self.answer, None
        if answer:
            await answer()
        return SimpleNamespace(values=(None, b"%d" % self.fence))

    def advance(self, seconds: float) -> None:
        self.clocks = {name: value + seconds for name, value in self.clocks.items()}


async def no_answer() -> None:
    cause = UnavailableError("no answer")
    raise UnknownOutcomeError(NOTHING, cause, repeatable=False) from cause


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)


class LockTest(unittest.TestCase):
    def setUp(self) -> None:
        calls = self.calls = FakeCalls()
        clocks = SimpleNamespace(monotonic=lambda: calls.clocks["monotonic"], time=lambda: calls.clocks["time"])
        for module in "_holder", "_line", "_stopwatch":
            self.enterContext(mock.patch(f"pbft_client.{module}.time", clocks))
        self.tasks = self.enterContext(mock.patch("pbft_client._holder._tasks", set[object]()))
        self.log = self.enterContext(mock.patch("pbft_client._holder.log"))
        self.addCleanup(setattr, calls.cluster, "closed", True)

    def arguments(
        self, wait: bool = True, ttl_seconds: float | None = None, client_id: str = "shop"
    ) -> tuple[Holder, bool, float, Any]:
        calls: Any = self.calls
        return Holder(calls, client_id, "k", ttl_seconds, None), wait, math.inf, lambda _: 1e6

    def warnings(self) -> list[str]:
        return [call.args[0] % call.args[1:] for call in self.log.warning.call_args_list]

    def test_a_lock_renews_itself_and_its_waiters_write_nothing(self) -> None:
        with take_lock(*self.arguments()) as lock:
            self.assertRaises(LockedError, take_lock, *self.arguments(wait=False))
            for writes in range(2, 5):
                self.calls.advance(SAFE * 0.4)
                until(lambda: self.calls.writes == writes)
            self.assertTrue(lock.held())
        self.assertEqual((lock.fence, lock.lost.is_set(), lock.release(), self.calls.holder), (1, True, False, None))

    def test_a_holder_counts_from_when_its_write_was_sent(self) -> None:
        async def slowly() -> None:
            self.calls.advance(5)

        self.calls.answer = slowly
        lock = take_lock(*self.arguments())
        lost = lock.lost

        self.calls.answer = lambda: asyncio.sleep(PATIENCE)
        self.calls.advance(SAFE - 5.5)
        self.assertTrue(lock.held())
        self.calls.advance(0.5)
        self.assertTrue(lost.wait(PATIENCE))

    def test_a_late_renewal_does_not_revive_a_lock(self) -> None:
        async def late() -> None:
            self.calls.advance(SAFE * 0.6)

        lock = take_lock(*self.arguments())
        self.calls.answer = late
        self.calls.advance(SAFE / 2)
        until(lambda: self.calls.writes > 1 and lock._holder._sent.age() < SAFE)
        self.assertFalse(lock.held())

    def test_either_clock_ends_a_lock_for_good(self) -> None:
        for clock in "monotonic", "time":
            lock = take_lock(*self.arguments())
            self.calls.clocks[clock] += SAFE
            self.assertFalse(lock.held())
            self.calls.clocks[clock] -= SAFE
            self.assertEqual((lock.held(), lock.release(), self.calls.holder), (False, False, None))

    def test_a_holder_notices_that_its_key_is_gone_and_leaves_the_next_ones_alone(self) -> None:
        lock = take_lock(*self.arguments())
        self.calls.holder = b"other"
        self.calls.advance(SAFE / 2)
        self.assertTrue(lock.lost.wait(PATIENCE))
        self.assertEqual((lock.release(), self.calls.holder), (False, b"other"))

    def test_an_attempt_with_an_unknown_outcome_is_released(self) -> None:
        self.calls.answer = no_answer
        with self.assertRaises(UnknownOutcomeError) as caught:
            take_lock(*self.arguments(wait=False))
        self.assertTrue(caught.exception.retryable)
        until(lambda: self.calls.holder is None)

        self.calls.answer = no_answer
        self.assertEqual(take_lock(*self.arguments()).fence, 3)

    def test_a_cancelled_attempt_is_released_and_the_loss_of_a_lock_wakes_its_task(self) -> None:
        async def main() -> None:
            self.calls.answer = lambda: asyncio.sleep(PATIENCE)
            attempt = asyncio.create_task(PendingLock(take_async_lock(*self.arguments())))
            while self.calls.holder is None:
                await asyncio.sleep(0.01)
            attempt.cancel()

            with self.assertRaises(LockLostError):
                async with PendingLock(take_async_lock(*self.arguments())) as lock:
                    lost = lock.lost
                    self.calls.advance(SAFE)
                    await lost.wait()
            self.assertEqual((attempt.cancelled(), lock.fence), (True, 2))

        asyncio.run(asyncio.wait_for(main(), PATIENCE))

    def test_only_one_of_a_clients_waiters_reads(self) -> None:
        async def main() -> None:
            self.calls.holder = b"other"
            with mock.patch("pbft_client._holder._POLL_PAUSE", PATIENCE):
                waiters = [asyncio.create_task(take_async_lock(*self.arguments())) for _ in range(100)]
                with self.assertRaises(LockedError):  # This call reaches the client's loop after all the others.
                    await asyncio.create_task(take_async_lock(*self.arguments(wait=False)))

            self.assertEqual((self.calls.reads, self.calls.writes), (2, 0))
            for waiter in reversed(waiters):
                waiter.cancel()

        asyncio.run(main())

    def test_a_clients_waiters_get_a_lock_in_order_and_without_a_pause(self) -> None:
        async def take_turn() -> int:
            async with PendingLock(take_async_lock(*self.arguments())) as lock:
                return lock.fence

        async def main() -> None:
            first = await take_async_lock(*self.arguments())
            waiters = asyncio.gather(*(take_turn() for _ in range(20)))
            while self.calls.reads < 2:
                await asyncio.sleep(0.01)
            await first.release()
            self.assertEqual((await take_turn(), await waiters), (22, list(range(2, 22))))

        with mock.patch("pbft_client._holder._POLL_PAUSE", 2 * PATIENCE):
            asyncio.run(asyncio.wait_for(main(), PATIENCE))

    def test_a_client_that_keeps_taking_a_lock_makes_way_for_others(self) -> None:
        rests = []

        async def rest(seconds: float) -> None:
            rests.append((self.calls.fence, self.calls.holder, seconds))
            self.calls.advance(seconds)

        with mock.patch("pbft_client._line.asyncio", SimpleNamespace(**{**vars(asyncio), "sleep": rest})):
            for _ in range(7):
                with take_lock(*self.arguments()):
                    self.calls.advance(2)
        self.assertEqual(rests, [(3, None, 1), (6, None, 1)])

    def test_a_waiter_blames_a_holder_only_if_it_has_seen_one_lately(self) -> None:
        for silence, expected in (1, LockedError), (10, UnavailableError):
            answers = [SimpleNamespace(values=(b"other",))]

            async def read(*_: object) -> SimpleNamespace:
                if answers:
                    return answers.pop()
                self.calls.advance(silence)
                raise UnavailableError("no answer")

            holder, wait, _, deadline = self.arguments()
            with mock.patch.object(self.calls, "atomic", read):
                self.assertRaises(expected, take_lock, holder, wait, self.calls.clocks["monotonic"] + 1, deadline)

    def test_a_with_statement_reports_a_loss_but_hides_no_exception(self) -> None:
        with self.assertRaises(LockLostError), take_lock(*self.arguments()):
            self.calls.holder = None
        with self.assertRaises(KeyError), take_lock(*self.arguments()):
            self.calls.holder = None
            raise KeyError
        with take_lock(*self.arguments()) as lock:
            self.assertTrue(lock.release())

    def test_a_lock_serves_only_one_with_statement(self) -> None:
        with take_lock(*self.arguments()) as lock, ThreadPoolExecutor() as threads:
            for entry in [threads.submit(lock.__enter__) for _ in range(3)]:
                self.assertRaisesRegex(ConfigError, "lock again", entry.result)
            self.assertEqual((lock.held(), self.calls.holder), (True, lock.token.encode()))
        self.assertRaisesRegex(ConfigError, "lock again", lock.__enter__)

        released = take_lock(*self.arguments())
        self.assertEqual((released.release(), released.release()), (True, False))
        self.assertRaisesRegex(ConfigError, "lock again", released.__enter__)

    def test_a_lock_that_is_not_held_cannot_be_entered(self) -> None:
        lapsed = take_lock(*self.arguments())
        self.calls.advance(SAFE)
        self.assertRaisesRegex(LockLostError, "lock again: it was not renewed", lapsed.__enter__)
        lapsed.release()

        inherited = take_lock(*self.arguments())
        with mock.patch("pbft_client._holder.os", getpid=lambda: 0):
            self.assertRaisesRegex(LockLostError, "lock again: .* forked", inherited.__enter__)

    def test_an_asynchronous_lock_serves_only_one_with_statement(self) -> None:
        async def enter(lock: Any) -> None:
            with self.assertRaisesRegex(ConfigError, "lock again"):
                async with lock:
                    pass

        async def main() -> None:
            pending = PendingLock(take_async_lock(*self.arguments()))
            self.assertRaisesRegex(TypeError, "await", bool, pending)
            async with pending as lock:
                await asyncio.gather(enter(lock), enter(pending))
                self.assertTrue(lock.held())
            await asyncio.gather(enter(lock), enter(pending))

            # A second task must not disturb the one that is waiting for the lock.
            pending = PendingLock(take_async_lock(*self.arguments()))
            lock, _ = await asyncio.gather(pending, enter(pending))
            self.assertTrue(lock.held())

        asyncio.run(asyncio.wait_for(main(), PATIENCE))

    def test_a_lock_keeps_its_client_although_the_program_keeps_neither(self) -> None:
        holder, wait, deadline, client = self.arguments()
        take_lock(holder, wait, deadline, client)
        kept = weakref.ref(client)
        del holder, client
        gc.collect()
        self.assertIsNotNone(kept())

    def test_a_token_begins_with_its_holders_label(self) -> None:
        for client_id, label in ("shop/web-1.a_b", "shop/web-1.a_b"), ('é:"😀~', "_____"), ("x" * 65, "x" * 64):
            with take_lock(*self.arguments(client_id=client_id)) as lock:
                self.assertRegex(lock.token, f"^{label}:[0-9a-f]{{16}}-[0-9a-f]{{32}}$")

    def test_only_a_well_formed_label_is_quoted(self) -> None:
        unlabelled = [b"", b":a", b"0123-abcd", b"a b:c", b"\na:b", b"\x1b[2J:", b"\xff:", b"x" * 65 + b":"]
        cases = dict.fromkeys(unlabelled, "") | {b"a@north/web:1:\xff": ', and calls itself "a@north/web"'}
        for self.calls.holder, ending in cases.items():
            with self.assertRaises(LockedError) as caught:
                take_lock(*self.arguments(wait=False))
            self.assertEqual(str(caught.exception), "somebody else holds the lock 'k'" + ending)

    def test_a_waiter_leaves_the_token_of_a_sibling_alone(self) -> None:
        with take_lock(*self.arguments()):
            self.assertRaisesRegex(LockedError, 'itself "shop"', take_lock, *self.arguments(wait=False))

    def test_a_waiter_warns_once_of_each_outage(self) -> None:
        script = ["down"] * 3 + ["held"] * 3 + ["down"] * 2
        warned_at = []
        self.log.warning.side_effect = lambda *_: warned_at.append(self.calls.clocks["monotonic"])

        async def atomic(steps: Any, conditions: Any, once: None, deadline: float, *_: object) -> SimpleNamespace:
            if not script:
                return await FakeCalls.atomic(self.calls, steps, conditions)
            if script.pop(0) == "held":
                self.calls.advance(5)
                return SimpleNamespace(values=(b"other",))
            self.calls.advance(deadline - self.calls.clocks["monotonic"])
            raise UnavailableError("nobody listens")

        with mock.patch.object(self.calls, "atomic", atomic), mock.patch("pbft_client._holder._POLL_PAUSE", 0):
            take_lock(*self.arguments()).release()
        warning = "no quorum has served the waiter for the lock 'k' for 10 s: nobody listens"
        self.assertEqual((self.warnings(), warned_at), ([warning] * 2, [10, 85]))

    def test_a_holder_says_why_its_renewals_have_failed(self) -> None:
        async def hang(steps: Any, conditions: Any, once: None, deadline: float, *_: object) -> None:
            self.calls.advance(deadline - self.calls.clocks["monotonic"])
            in_time.append(lock.held())
            raise UnavailableError("nobody listens")

        in_time: list[bool] = []
        reason = "not renewed within 22.75 s: nobody listens"
        with self.assertRaisesRegex(LockLostError, reason), take_lock(*self.arguments()) as lock:
            with mock.patch.object(self.calls, "atomic", hang):
                self.calls.advance(SAFE / 2)
                until(lambda: self.log.log.called)
                self.calls.advance(1)
                until(self.warnings)
        self.assertTrue(in_time[0])
        self.assertIn(reason, self.warnings()[0])

    def test_the_key_is_renewed_while_its_release_waits_for_earlier_writes(self) -> None:
        async def atomic(steps: Any, conditions: Any, once: None, deadline: float, place: Place) -> SimpleNamespace:
            while place is Place.LAST and backlog:
                if self.calls.clocks["monotonic"] >= deadline:
                    raise UnavailableError("no answer")
                await asyncio.sleep(0.01)
            return await FakeCalls.atomic(self.calls, steps, conditions)

        backlog = True
        holder, wait, deadline, _ = self.arguments()
        lock = take_lock(holder, wait, deadline, lambda _: 0)
        with mock.patch.object(self.calls, "atomic", atomic):
            self.assertTrue(lock.release())
            for writes in range(2, 6):
                until(lambda: holder._sent.age() == 0)
                self.calls.advance(SAFE / 2)
                until(lambda: self.calls.writes == writes or len(self.tasks) < 2)
                self.assertEqual((self.calls.writes, lock.held()), (writes, False))

            backlog = False
            until(lambda: not self.tasks)
        self.assertEqual((self.calls.holder, self.warnings()), (None, []))

    def test_a_release_gives_up_once_the_key_has_expired(self) -> None:
        async def atomic(steps: Any, conditions: Any, once: None, deadline: float, place: Place) -> None:
            if place is Place.LAST:
                await asyncio.Future()
            self.calls.advance(35)
            raise UnavailableError("nobody listens")

        holder, wait, deadline, _ = self.arguments()
        lock = take_lock(holder, wait, deadline, lambda _: 0)
        with mock.patch.object(self.calls, "atomic", atomic):
            lock.release()
            self.calls.advance(SAFE / 2)
            until(lambda: not self.tasks)
        self.assertEqual(self.warnings(), ["the lock 'k' is left to expire: nobody listens"])

    def test_errors_speak_of_what_the_caller_knows(self) -> None:
        for step, name in enumerate(["the lock's key", "the counter"]):
            self.calls.holder = None
            refusal = Answer(b"ERROR steps[%d]: why" % step, 1, 0, (), "")
            self.calls.answer = mock.AsyncMock(side_effect=ApplicationError("no", refusal))
            self.assertRaisesRegex(ApplicationError, f"{name}: why$", take_lock, *self.arguments())

        self.assertRaisesRegex(ConfigError, "wait=False", Client._lock_deadline, mock.Mock(), True, 0)

    def test_a_holder_allows_for_clocks_that_differ_by_max_drift(self) -> None:
        for max_drift, given, ttl, safe in (5, None, 35, SAFE), (20, None, 65, SAFE), (5, 60, 60, 47.75):
            self.calls.cluster.config.max_drift = max_drift
            lock = take_lock(*self.arguments(ttl_seconds=given))
            self.assertEqual(self.calls.ttl, ttl)

            with mock.patch.object(self.calls, "atomic", side_effect=UnavailableError("nobody listens")):
                self.calls.advance(safe - 0.25)
                self.assertTrue(lock.held())
                self.calls.advance(0.25)
                self.assertFalse(lock.held())
            lock.release()

    def test_a_lock_that_could_not_be_safe_is_refused(self) -> None:
        self.assertRaisesRegex(ConfigError, "at least 19.5,", self.arguments, ttl_seconds=19.499)
        self.arguments(ttl_seconds=19.5)
        self.calls.cluster.config.max_drift = 20
        self.assertRaisesRegex(ConfigError, "at least 49.5,", self.arguments, ttl_seconds=35)
        self.calls.cluster.config.state_machine = "etcd"
        self.assertRaisesRegex(ConfigError, "--app kv", self.arguments)
