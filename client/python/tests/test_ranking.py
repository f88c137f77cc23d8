import unittest
from collections.abc import Callable
from contextlib import ExitStack, suppress
from itertools import groupby
from unittest import mock

from pbft_client._ranking import Ranking
from pbft_client._transport import Endpoint

ALL = FAR, A, B = [Endpoint(name, name) for name in ("far", "a", "b")]
READ, WRITE = 1, 3


def measured() -> Ranking:
    ranking = Ranking()
    for endpoint, delay in zip(ALL, (0.2, 0.010, 0.012)):
        ranking.probed(endpoint, delay)
    return ranking


class RankingTest(unittest.TestCase):
    def test_clients_spread_out_among_the_nearest_replicas(self) -> None:
        self.assertEqual({measured().order(ALL)[0] for _ in range(100)}, {A, B})


class SlowReplicaTest(unittest.TestCase):
    def setUp(self) -> None:
        self.now = 0.0
        self.enterContext(mock.patch("pbft_client._ranking.time", monotonic=lambda: self.now))
        self.ranking = measured()
        self.first, self.second, _ = self.ranking.order(ALL)

    def call(self, took: Callable[[Endpoint], float], cost: int = WRITE, at_once: int = 1, rest: float = 1) -> Endpoint:
        """Call the favourite, and return it."""
        endpoint = self.ranking.order(ALL)[0]
        with ExitStack() as calls:
            for _ in range(at_once):
                calls.enter_context(self.ranking.observe(endpoint, cost, at_once))
            self.now += took(endpoint)
        self.now += rest
        return endpoint

    def holding(self, delay: float, usual: float = 0.03) -> Callable[[Endpoint], float]:
        return lambda endpoint: usual + (delay if endpoint == self.first else 0)

    def test_a_replica_that_is_a_little_slow_is_left_for_good(self) -> None:
        used = [self.call(self.holding(0.05)) for _ in range(1000)]
        self.assertEqual(used, [self.first] * 3 + [self.second] * 997)

    def test_a_replica_that_failed_is_not_preferred_again(self) -> None:
        self.ranking.avoid(self.first)
        self.assertEqual(self.ranking.order(ALL), [self.second, FAR, self.first])
        self.now += 6
        self.assertEqual(self.ranking.order(ALL), [self.second, self.first, FAR])

    def test_quick_reads_do_not_hide_held_writes(self) -> None:
        for _ in range(3):
            for _ in range(100):
                self.call(lambda _: 0.01, READ)
            self.call(self.holding(0.9))
        self.assertEqual(self.ranking.order(ALL)[0], self.second)

    def test_a_replica_that_holds_one_call_in_ten_is_left(self) -> None:
        used = [self.call(self.holding(0 if i % 10 else 0.9)) for i in range(100)]
        self.assertEqual(used.count(self.first), 11)

    def test_a_client_that_calls_rarely_and_in_bursts_leaves_too(self) -> None:
        used = [self.call(self.holding(0.3), at_once=64, rest=3600) for _ in range(10)]
        self.assertEqual(used.count(self.first), 3)

    def test_timing_continues_after_an_error(self) -> None:
        with suppress(OSError), self.ranking.observe(self.first, WRITE, 1):
            raise OSError
        self.assertEqual([self.call(self.holding(0.9)) for _ in range(4)][-1], self.second)

    def test_one_pause_is_excused_however_many_calls_it_holds_up(self) -> None:
        used = {self.call(self.holding(2 if i == 5 else 0), at_once=64) for i in range(10)}
        self.assertEqual(used, {self.first})

    def test_slow_disks_do_not_drive_a_client_back_to_a_liar(self) -> None:
        used = [self.call(self.holding(0.8, usual=0.1)) for _ in range(400)]
        self.assertEqual(used.count(self.first), 3)

    def test_a_near_replica_gets_another_chance(self) -> None:
        used = [self.call(lambda e: 0.6 if e == FAR else 2 if self.now < 60 else 0.03) for _ in range(200)]
        self.assertEqual(used[10], FAR)
        self.assertNotEqual(used[-1], FAR)

    def test_a_client_returns_to_a_near_replica_if_a_distant_one_is_no_quicker(self) -> None:
        used = [self.call(lambda e: 0.8 if e == FAR else 0.6, READ, rest=0) for _ in range(30)]
        self.assertEqual(used.count(FAR), 3)

    def test_an_overload_makes_a_client_move_only_a_few_times_a_minute(self) -> None:
        used = [self.call(lambda _: 1, rest=0) for _ in range(600)]
        self.assertLessEqual(len(list(groupby(used))), 10 * (len(ALL) + 1))
