import unittest
from unittest import mock

from pbft_client._ranking import Ranking
from pbft_client._transport import Endpoint

ALL = FAR, A, B = [Endpoint(name, name) for name in ("far", "a", "b")]


def measured() -> Ranking:
    ranking = Ranking()
    for endpoint, delay in zip(ALL, (0.2, 0.010, 0.012)):
        ranking.probed(endpoint, delay)
    return ranking


class RankingTest(unittest.TestCase):
    def test_clients_spread_out_among_the_nearest_replicas(self) -> None:
        self.assertEqual({measured().order(ALL)[0] for _ in range(100)}, {A, B})

    def test_replicas_that_fail_or_hold_calls_are_left_for_a_while(self) -> None:
        with mock.patch("time.monotonic", return_value=0) as clock:
            ranking = measured()
            ranking.avoid(A)
            for _ in range(5):
                ranking.served(B, 0.9)
            self.assertEqual(ranking.order(ALL), [FAR, B, A])
            clock.return_value = 61
            self.assertEqual(ranking.order(ALL)[-1], FAR)
