import asyncio
import math
import unittest
from unittest import mock

from fakes import settle
from pbft_client import UnavailableError
from pbft_client._numbers import Numbers

START = 1 << 50


def numbers_from(start: int) -> Numbers:
    numbers = Numbers(64)
    numbers.learn(start)
    return numbers


class NumbersTest(unittest.IsolatedAsyncioTestCase):
    def test_a_process_on_its_own_counts_up_from_the_highest_number(self) -> None:
        numbers = numbers_from(START)
        first = numbers.take()
        self.assertIn(first - START, range(16))
        numbers.succeed(first, first + 1)
        self.assertEqual(numbers.take(), first + 1)

    def test_an_unsigned_hint_cannot_close_the_numbers_of_others(self) -> None:
        numbers = numbers_from(START)
        first = numbers.take()
        numbers.succeed(first, first + 64)
        self.assertTrue(numbers.stale)
        self.assertEqual(numbers.take(), first + 1)

    def test_only_an_operation_that_keeps_losing_leaps_beyond_the_window(self) -> None:
        numbers = numbers_from(START)
        first = numbers.take()
        for _ in range(20):
            numbers.lose(collided=True)
        with mock.patch("secrets.randbelow", lambda n: n - 1):
            self.assertEqual(numbers.take(losses=3), first + 16)
            self.assertGreater(numbers.take(losses=7), first + 128)

    async def test_a_request_waits_rather_than_close_an_earlier_number(self) -> None:
        numbers = numbers_from(START)
        with numbers.hold(START + 63), numbers.hold(START + 64):
            with numbers.hold(START):
                await numbers.await_turn(START + 63, math.inf)
                with self.assertRaises(UnavailableError):
                    await numbers.await_turn(START + 64, 0)
            await numbers.await_turn(START + 64, math.inf)

    async def test_no_request_waits_for_a_number_that_other_processes_have_closed(self) -> None:
        numbers = numbers_from(START)
        with numbers.hold(START), numbers.hold(START + 64):
            waiting = asyncio.create_task(numbers.await_turn(START + 64, math.inf))
            await settle()
            numbers.learn(START + 65)
            await settle()
            self.assertTrue(waiting.done())
