"""Tests when concurrent calls leave together, and that they stay independent of each other."""

import asyncio
import math
import time
import unittest
from unittest import mock

from fakes import deadline, settle
from pbft_client import UnavailableError
from pbft_client._gate import MAX_IN_FLIGHT
from pbft_client._gatherer import Gatherer, Limits, Trip


class GathererTest(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)
        self.enterContext(mock.patch("pbft_client._gatherer._LONGEST_WAIT", 3600))
        self.gatherer = Gatherer(Limits(items=4, size=10), self.serve)
        self.trips: list[Trip[str]] = []
        self.answers: list[asyncio.Future[None]] = []

    async def serve(self, trip: Trip[str]) -> list[str]:
        self.trips.append(trip)
        self.answers.append(asyncio.get_running_loop().create_future())
        await self.answers[-1]
        return [item.upper() for item in trip.items]

    async def call(self, *items: str, until: float = math.inf) -> list[asyncio.Task[str]]:
        calls = [asyncio.create_task(self.gatherer.join(item, len(item), min(until, deadline()))) for item in items]
        await settle()
        return calls

    def sent(self) -> list[str]:
        return ["".join(trip.items) for trip in self.trips]

    async def test_a_lone_call_leaves_at_once(self) -> None:
        await self.call("a")
        self.assertEqual(self.sent(), ["a"])

    async def test_a_second_trip_leaves_once_it_is_as_large_as_the_first(self) -> None:
        await self.call("a", "b")
        for item in "cdefg":
            await self.call(item)
        self.assertEqual(self.sent(), ["ab", "cd"])

    async def test_later_calls_leave_together_when_the_answer_arrives(self) -> None:
        calls = await self.call("a", "b", "c") + await self.call("d") + await self.call("e")
        self.assertEqual(self.sent(), ["abc"])
        for i in 0, 1:
            self.answers[i].set_result(None)
            await settle()
        self.assertEqual(self.sent(), ["abc", "de"])
        self.assertEqual([call.result() for call in calls], list("ABCDE"))

    async def test_a_slow_trip_holds_up_later_calls_only_briefly(self) -> None:
        with mock.patch("pbft_client._gatherer._LONGEST_WAIT", 0):
            for item in "abcd":
                await self.call(item)
        self.assertEqual(self.sent(), list("abcd"))

    async def test_the_callers_of_a_slow_trip_leave_as_soon_as_all_are_back(self) -> None:
        with mock.patch("pbft_client._gatherer._LONGEST_WAIT", 0):
            for items in "ab", "cd", "ef":
                await self.call(*items)
        self.answers[0].set_result(None)

        with mock.patch.object(asyncio.get_running_loop(), "time", return_value=time.monotonic() + 60):
            with mock.patch("pbft_client._gatherer._LONGEST_WAIT", 30):
                for item in "ghij":
                    await self.call(item)
        self.assertEqual(self.sent(), ["ab", "cd", "ef", "gh"])

    async def test_a_full_trip_leaves_at_once(self) -> None:
        await self.call(*"abcdef", "ggggggg", "hh", "iiiiiiii", "j")
        self.assertEqual(self.sent(), ["abcd", "efggggggg", "hhiiiiiiii"])

    async def test_the_trips_under_way_are_bounded(self) -> None:
        await self.call(*["a" * 10] * 100)
        self.assertEqual(len(self.trips), MAX_IN_FLIGHT)
        self.answers[0].set_result(None)
        await settle()
        self.assertEqual(len(self.trips), MAX_IN_FLIGHT + 1)

    async def test_a_call_that_gives_up_in_the_queue_is_not_sent(self) -> None:
        await self.call(*"abcx")
        (late,) = await self.call("d", until=time.monotonic())
        cancelled, _ = await self.call("e", "f")
        cancelled.cancel()
        self.answers[0].set_result(None)
        await settle()
        self.assertEqual(self.sent(), ["abcx", "f"])
        self.assertIsInstance(late.exception(), UnavailableError)

    async def test_a_trip_goes_on_until_its_last_call_gives_up(self) -> None:
        hasty = asyncio.create_task(self.gatherer.join("a", 1, time.monotonic()))
        first, last = await self.call("b", "c")
        first.cancel()
        await settle()
        self.assertEqual(self.sent(), ["abc"])
        self.assertIsInstance(hasty.exception(), UnavailableError)
        self.assertGreater(self.trips[0].deadline, time.monotonic())
        self.assertFalse(self.answers[0].done() or last.done())

        last.cancel()
        await settle()
        self.assertTrue(self.answers[0].cancelled())

    async def test_each_call_gets_an_error_of_its_own(self) -> None:
        first, second = await self.call("a", "b")
        error = UnavailableError("the client is closed")
        error.retryable = False
        self.answers[0].set_exception(error)
        await settle()
        self.assertIsNot(first.exception(), second.exception())
        for call in first, second:
            self.assertEqual((str(call.exception()), vars(call.exception())), (str(error), {"retryable": False}))
