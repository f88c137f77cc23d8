"""Tests the search for the changes of a key."""

from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from unittest import mock

from fakes import BATCH, ClusterTest, Json, answer, page
from pbft_client import Change, ConfigError, End, Gap, OtherHistoryError, Progress, RefusedError
from pbft_client._encoding import from_base64, sized, u8, u32, u64
from pbft_client._feed import PageState
from pbft_client._follow import Pager, next_items
from pbft_client._history import History, Item

ALL = range(4)
EPOCH = datetime.fromtimestamp(0, UTC)


def entry(batch: int, client: str, who: str, topic: str, value: bytes = b"") -> bytes:
    request = sized(client) + u64(7 if client else 0) + sized(who)
    return u64(batch) + u32(0) + u64(0) + request + sized(topic) + sized(value) + u8(0) + u64(0)


def changes(following: int, entries: Sequence[bytes] = ()) -> bytes:
    return u8(PageState.ENTRIES) + u64(following) + u32(0) + u32(len(entries)) + b"".join(entries) + bytes(16)


def paging(page_at: Callable[[int], bytes]) -> Callable[[Json], Json]:
    """Answer each question with the page for its first batch."""
    return lambda call: {"answer": answer(call, page_at(int(from_base64(call["op"]).partition(b".")[0])))}


class HistoryTest(ClusterTest):
    async def search(self, key: str = "a key", start: str | None = None) -> list[Item]:
        self.lie("POSITION", self.answering(page(PageState.IDLE, BATCH + 1)), at=ALL)
        cluster = self.connect()
        history = History(Pager(lambda: cluster, 120), key, start)
        found: list[Item] = []
        while (items := await next_items(history)) is not None:
            found += items
        return found

    async def test_gaps_are_joined_and_reported_in_their_places(self) -> None:
        pages = {
            1: page(PageState.GAP, 2),
            2: page(PageState.GAP, 4),
            4: changes(8, [entry(4, "erp", "north", "put", b"v"), entry(5, "", "timer", "delete")]),
            8: page(PageState.GAP, BATCH + 1),
        }
        self.lie("WRITES", paging(pages.__getitem__), at=ALL)
        with mock.patch("pbft_client._history._PROGRESS_INTERVAL", 0):
            found = await self.search()

        put = Change("put", "4.0", EPOCH, "erp", 7, "north", None, b"v")
        delete = Change("delete", "5.0", EPOCH, None, None, None, "timer", None)
        self.assertEqual(found, [Gap("1.0", "4.0"), put, delete, Progress(7, BATCH), Gap("8.0", "10.0"), End(BATCH)])

    async def test_a_replica_cannot_lead_the_search_through_a_gap_a_batch_at_a_time(self) -> None:
        self.lie("WRITES", self.answering(page(PageState.GAP, BATCH + 1)), at=ALL)
        self.lie("WRITES", paging(lambda batch: page(PageState.GAP, batch + 1)))
        self.assertEqual(await self.search(), [Gap("1.0", "10.0"), End(BATCH)])
        self.assertEqual(self.asked("WRITES"), [0, 1])

    async def test_a_position_of_another_history_is_an_error_even_at_the_end(self) -> None:
        self.lie("WRITES", self.answering(page(PageState.OTHER_HISTORY, BATCH + 1)), at=ALL)
        with self.assertRaises(OtherHistoryError):
            await self.search(start=f"{BATCH + 1}.0@" + "1" * 32)

    async def test_a_search_cannot_begin_in_the_future(self) -> None:
        self.lie("WRITES", self.answering(page(PageState.IDLE, BATCH + 1)), at=ALL)
        for start in f"{BATCH + 1}", f"{BATCH + 1}.0@" + "1" * 32, f"{BATCH}.3":
            self.assertEqual(await self.search(start=start), [End(BATCH)])
        for start in f"{BATCH + 1}.1", f"{BATCH + 2}", "99999.0":
            self.calls.clear()  # The fake replicas answer only so many questions.
            with self.assertRaisesRegex(ConfigError, f"is in the future.*last batch is {BATCH}"):
                await self.search(start=start)

    async def test_only_a_server_that_cannot_search_is_told_to_upgrade(self) -> None:
        self.lie("WRITES", lambda _: RefusedError("INVALID_ARGUMENT", "no such subject"), at=ALL)
        with self.assertRaisesRegex(RefusedError, "cannot list the changes of a key"):
            await self.search()

        for key, start in ("k" * 1025, None), ("k", "now"):
            with self.assertRaises(ConfigError):
                await self.search(key, start)
