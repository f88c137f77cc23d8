"""Tests how much a client holds of responses that it has not verified, or has refused."""

import asyncio
import gc
import math
import tracemalloc
import unittest
from unittest import mock

from fakes import settle
from pbft_client import VerificationError
from pbft_client._failover import Failover, HedgeBudget, Plan
from pbft_client._intake import Intake
from pbft_client._ranking import Ranking
from pbft_client._transport import Endpoint, Transport

MIB = 1 << 20
LIAR, CORRECT = Endpoint("http://127.0.0.1:1"), Endpoint("http://127.0.0.1:2")


class ShareTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.intake = Intake()
        self.held: dict[object, int] = {}

    def attempt(self, url: str, pieces: list[int]) -> asyncio.Task[None]:
        """Begin an attempt that receives some pieces, and then holds them until it is cancelled."""

        async def receive() -> None:
            task = asyncio.current_task()
            for piece in pieces:
                await self.intake.share(url).add(piece)
                self.held[task] = self.held.get(task, 0) + piece
            await asyncio.Event().wait()

        return asyncio.create_task(receive())

    async def test_parallel_responses_share_a_bound_and_all_arrive(self) -> None:
        waiting = {self.attempt("a", [MIB] * 96) for _ in range(8)}
        while waiting:
            await settle()
            self.assertLessEqual(sum(self.held.get(task, 0) for task in waiting), 128 * MIB + 8 * 65536)
            complete = {task for task in waiting if self.held.get(task) == 96 * MIB}
            self.assertTrue(complete)
            for task in complete:
                task.cancel()
            waiting -= complete

    async def test_small_responses_and_other_addresses_do_not_wait(self) -> None:
        liars = [self.attempt("a", [65536] * 1024) for _ in range(3)]
        others = [self.attempt("a", [65536]), self.attempt("b", [96 * MIB])]
        await settle()
        self.assertLess(self.held[liars[2]], MIB)
        self.assertEqual([self.held.get(task) for task in others], [65536, 96 * MIB])

    async def test_all_responses_of_an_attempt_count_together(self) -> None:
        await self.intake.share("a").add(96 * MIB)
        with self.assertRaises(VerificationError):
            await self.intake.share("a").add(1)


class RetentionTest(unittest.IsolatedAsyncioTestCase):
    """The connections are in memory, and the collector is off, so that only references decide what is kept."""

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.transport = Transport(direct=False)
        self.addCleanup(self.transport.close)
        self.enterContext(mock.patch.object(self.transport, "_connect", self.connect))
        self.body = b'{"a":"%s"}' % (b"A" * MIB)
        self.missing = 0  # How many bytes of its body a response withholds.

        gc.disable()
        self.addCleanup(gc.enable)
        tracemalloc.start()
        self.addCleanup(tracemalloc.stop)

    async def connect(self, _: Endpoint) -> object:
        reader = asyncio.StreamReader()
        head = b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n" % (len(self.body) + self.missing)
        reader.feed_data(head + self.body)
        return reader, mock.Mock()

    def assert_nothing_is_kept(self) -> None:
        self.assertLess(tracemalloc.get_traced_memory()[0], MIB // 2)

    async def call(self, fail: bool) -> None:
        """Make a call in which the liar's attempt fails or is overtaken, and check the memory as soon as it has."""

        async def attempt(endpoint: Endpoint) -> int:
            if endpoint == CORRECT:
                await settle()
                return tracemalloc.get_traced_memory()[0] if fail else 0

            response = await self.transport.post(endpoint, "/", {})
            if not fail:
                await asyncio.Event().wait()
            return response.uint("a")

        patience = 3600 if fail else 0.001
        plan = Plan(lambda: [LIAR, CORRECT], attempt, lambda _: math.inf, 2, patience, HedgeBudget(), Ranking(), bool)
        self.assertLess(await Failover(plan).run(math.inf), MIB // 2)
        await settle()
        self.assert_nothing_is_kept()

    async def test_an_error_does_not_keep_its_response(self) -> None:
        await self.call(fail=True)

    async def test_an_overtaken_attempt_does_not_keep_its_response(self) -> None:
        await self.call(fail=False)

    async def test_a_large_response_that_is_abandoned_does_not_linger(self) -> None:
        self.missing = 1
        await self.call(fail=False)

    async def test_the_transport_waits_for_room(self) -> None:
        arrived = []

        async def attempt() -> None:
            arrived.append(await self.transport.post(LIAR, "/", {}))
            await asyncio.Event().wait()

        with mock.patch("pbft_client._intake.POOL", MIB):
            attempts = [asyncio.create_task(attempt()) for _ in range(4)]
            await settle()
            self.assertEqual(len(arrived), 2)
            for task in attempts[:2]:
                task.cancel()
            await settle()
            self.assertEqual(len(arrived), 4)
