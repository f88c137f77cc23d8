"""Tests that a follower cannot continue at a position which a rollback has used again."""

from fakes import BATCH, ClusterTest, Json, answer, page
from pbft_client import End, Gap, OtherHistoryError
from pbft_client._answer import Subject
from pbft_client._encoding import from_base64, u64
from pbft_client._feed import LogEntry, PageState, RawEntry
from pbft_client._follow import Follower, Pager
from pbft_client._history import History

ALL = range(4)
KEPT = 3
DATE = bytes(8) + u64(1234)
ERA = bytes([7] * 16)


class PositionsTest(ClusterTest):
    def roll_back(self, subject: str, otherwise: bytes) -> None:
        """Answer as a cluster does whose last rollback has kept the batches up to KEPT."""

        def respond(call: Json) -> Json:
            plain, _, stamp = from_base64(call["op"]).decode().partition("@")
            reused = stamp not in ("", DATE.hex()) and int(plain.partition(".")[0]) > KEPT + 1
            refusal = page(PageState.OTHER_HISTORY, KEPT + 1)[:-16] + DATE
            return {"answer": answer(call, refusal if reused else otherwise)}

        self.lie(subject, respond, at=ALL)

    def pager(self) -> Pager:
        cluster = self.connect()
        return Pager(lambda: cluster, 120)

    def follower(self, start: str) -> Follower[LogEntry]:
        return Follower(self.pager(), Subject.LOG, start, RawEntry.operation)

    async def test_a_plain_position_is_refused_if_it_may_have_been_used_again(self) -> None:
        self.roll_back("LOG", page(PageState.ENTRIES, BATCH + 1))
        for start in "7", "7.0", "7.0@", "7.0@" + "0" * 32:
            with self.assertRaisesRegex(OtherHistoryError, f"after 4.0 again.*@{DATE.hex()}"):
                await self.follower(start).step()
        for start in "4.0", f"7.0@{DATE.hex()}":
            self.assertEqual(await self.follower(start).step(), [])

    async def test_a_gap_can_be_continued_after_a_rollback(self) -> None:
        self.roll_back("LOG", page(PageState.GAP, 7))
        self.roll_back("POSITION", page(PageState.ENTRIES, 1))
        self.assertEqual(await self.follower("1.0").step(), [Gap("1.0", f"7.0@{DATE.hex()}")])

    async def test_a_gap_does_not_hide_a_rollback_that_follows_it(self) -> None:
        self.lie("LOG", self.answering(page(PageState.GAP, 7)), at=ALL)
        self.roll_back("POSITION", page(PageState.ENTRIES, 1))
        with self.assertRaises(OtherHistoryError):
            await self.follower("6.0").step()

    async def test_a_search_can_be_continued_after_a_gap(self) -> None:
        self.roll_back("POSITION", page(PageState.IDLE, BATCH + 1))
        self.lie("WRITES", self.answering(page(PageState.GAP, BATCH + 1)), at=ALL)
        resume = f"{BATCH + 1}.0@{DATE.hex()}"
        items = await History(self.pager(), "k", None).step()
        self.assertEqual([item.resume for item in items], [resume, resume])
        self.assertEqual(items, [Gap("1.0", resume), End(BATCH)])

        self.lie("WRITES", self.answering(page(PageState.IDLE, BATCH + 1)[:-16] + DATE), at=ALL)
        self.assertEqual(await History(self.pager(), "k", resume).step(), [End(BATCH)])

    async def test_a_gap_does_not_hide_a_rollback_during_a_search(self) -> None:
        self.lie("POSITION", self.answering(page(PageState.IDLE, BATCH + 1)), at=ALL)
        self.lie("WRITES", self.answering(page(PageState.ENTRIES, 6)), at=ALL)
        search = History(self.pager(), "k", None)
        await search.step()

        self.roll_back("POSITION", page(PageState.IDLE, BATCH + 1))
        self.lie("WRITES", self.answering(page(PageState.GAP, BATCH + 1)), at=ALL)
        with self.assertRaises(OtherHistoryError):
            await search.step()

    async def test_the_current_position_names_its_history(self) -> None:
        self.roll_back("POSITION", page(PageState.IDLE, BATCH + 1)[:-16] + ERA)
        self.assertEqual(await self.pager().now(), f"{BATCH + 1}.0@{ERA.hex()}")
