"""Tests that an answer which is valid, but useless, costs its endpoint its turn."""

import unittest
from unittest import mock

from fakes import BATCH, NEXT, ClusterTest, Json, answer, deadline, page
from pbft_client import RefusedError
from pbft_client._answer import Subject
from pbft_client._encoding import sized, u8, u32, u64
from pbft_client._feed import PageState
from pbft_client._follow import Pager
from pbft_client._mirror import Mirror
from pbft_client._transport import Endpoint
from pbft_client._turns import Turns

ALL = range(4)


class OrderTest(unittest.TestCase):
    def test_f_liars_cannot_pass_the_turn_among_themselves(self) -> None:
        # Both liars have two addresses, and they take turns at being the nearest.
        first = [Endpoint("1", "a"), Endpoint("2", "a")]
        second = [Endpoint("3", "b"), Endpoint("4", "b")]
        correct = Endpoint("5", "c")
        turns = Turns()
        for ranked in [*first, *second, correct], [*second, *first, correct]:
            turns.answered(turns.order(ranked, 2)[:1])
            turns.useless()
        self.assertEqual(turns.order([*first, *second, correct], 2)[0], correct)

    def test_useless_answers_of_correct_replicas_do_not_lead_to_the_worst_one(self) -> None:
        ranked, turns, asked = [Endpoint(name) for name in "abcd"], Turns(), ""
        for _ in range(5):
            endpoint = turns.order(ranked, 1)[0]
            asked += endpoint.url
            turns.answered([endpoint])
            turns.useless()
        self.assertEqual(asked, "ababa")


class WriteTest(ClusterTest):
    async def test_a_low_next_number_passes_the_turn(self) -> None:
        self.lie("PROGRESS", self.answering(u64(1 << 49), [BATCH] * 2))
        receipt = await self.writer().submit(b"op", None, False, deadline())
        self.assertGreaterEqual(receipt.number, NEXT)
        self.assertEqual(self.asked("PROGRESS"), [0, 1])

    async def test_a_low_number_that_was_used_passes_the_turn(self) -> None:
        self.lie("PROGRESS", self.answering(u64(1 << 49), [BATCH] * 2))
        self.lie("OUTCOME", self.answering(u8(1) + bytes(8), [BATCH] * 2), at=ALL)
        await self.writer().submit(b"op", None, False, deadline())
        self.assertEqual(self.asked("PROGRESS"), [0, 1])

    async def test_a_report_that_has_led_to_a_write_keeps_the_turn(self) -> None:
        writer = self.writer()
        await writer.submit(b"op", None, False, deadline())
        self.lie("WRITE", lambda _: RefusedError("OUT_OF_RANGE", "closed"))
        self.lie("OUTCOME", self.answering(u8(0), [BATCH] * 2))
        await writer.submit(b"op", None, False, deadline())
        self.assertEqual(set(self.asked("PROGRESS")), {0})

    async def test_a_number_that_was_closed_on_the_way_passes_the_turn(self) -> None:
        self.lie("WRITE", lambda _: RefusedError("OUT_OF_RANGE", "closed"))
        self.lie("OUTCOME", self.answering(u8(0), [BATCH] * 2))
        await self.writer().submit(b"op", None, False, deadline())
        self.assertEqual(self.asked("WRITE"), [0, 1])


class PageTest(ClusterTest):
    async def pager(self) -> Pager:
        cluster = self.connect()
        await cluster.confirm(deadline())
        return Pager(lambda: cluster, 120)

    async def test_a_short_page_passes_the_turn_once(self) -> None:
        self.lie("LOG", self.answering(page(PageState.ENTRIES, BATCH + 1)), at=ALL)
        self.lie("LOG", self.answering(page(PageState.ENTRIES, 2)))
        pager = await self.pager()
        for _ in range(3):
            await pager.page(Subject.LOG, "1.0")
        self.assertEqual(self.asked("LOG"), [0, 1, 0])

    async def test_nothing_new_passes_the_turn_unless_the_replica_has_waited(self) -> None:
        clock = self.enterContext(mock.patch("pbft_client._follow.time"))
        clock.monotonic.return_value = deadline()
        waits = [5, 0, 5]

        def idle(call: Json) -> Json:
            clock.monotonic.return_value += waits.pop(0)
            return {"answer": answer(call, page(PageState.IDLE, BATCH + 1))}

        self.lie("LOG", idle, at=ALL)
        pager = await self.pager()
        for _ in range(3):
            await pager.page(Subject.LOG, f"{BATCH + 1}.0")
        self.assertEqual(self.asked("LOG"), [0, 0, 1])

    async def test_a_short_page_of_the_state_passes_the_turn(self) -> None:
        self.lie("POSITION", self.answering(page(PageState.IDLE, BATCH + 1)), at=ALL)
        self.lie("STATE", self.answering(u8(0) + u64(BATCH) + bytes(16) + u8(1) + sized("k") + u32(0)), at=ALL)
        mirror = Mirror(await self.pager(), "", None)
        for _ in range(2):
            await mirror.step()
        self.assertEqual(self.asked("STATE"), [0, 1])
