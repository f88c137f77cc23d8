import math
import unittest
from unittest import mock

from pbft_client import UnavailableError
from pbft_client._numbers import Numbers


class NumbersTest(unittest.TestCase):
    def test_numbers_follow_the_clock_only_while_all_requests_are_settled(self) -> None:
        numbers = Numbers(64)
        with mock.patch("time.time_ns", return_value=1_000_000) as clock:
            self.assertEqual(numbers.take(), 1000)
            clock.return_value = 9_000_000
            self.assertEqual(numbers.take(), 1001)
            numbers.settle(1000)
            numbers.settle(1001)
            self.assertEqual(numbers.take(), 9000)

    def test_a_request_waits_rather_than_close_an_earlier_number(self) -> None:
        numbers = Numbers(64)
        with numbers.hold(63), numbers.hold(64):
            with numbers.hold(0):
                numbers.await_turn(63, math.inf)
                self.assertRaises(UnavailableError, numbers.await_turn, 64, 0)
            numbers.await_turn(64, math.inf)
