"""Tests that a list has the keys of one moment, against a store whose pages have two keys."""

from collections.abc import Callable
from unittest import mock

from fakes import BATCH, ClusterTest, Json, answer, deadline, page
from pbft_client import RefusedError, UnavailableError
from pbft_client._calls import Calls
from pbft_client._encoding import from_base64, sized, u8, u32, u64
from pbft_client._feed import PageState

MOMENTS = [["a", "b", "c", "d", "e"], ["b", "c", "d", "e", "z"]]  # A job moves between "a" and "z".


class ListingTest(ClusterTest):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.enterContext(mock.patch("pbft_client._listing._PAUSE", 0))
        self.batch = BATCH
        self.moves = 0  # How many more reads are followed by a batch that moves the job.
        self.respond("READ", self.read)
        self.respond("POSITION", lambda _: page(PageState.IDLE, self.batch + 1))
        self.respond("CHANGES", self.changes)

    def respond(self, subject: str, result: Callable[[str], bytes]) -> None:
        async def behave(call: Json) -> Json:
            return {"answer": answer(call, result(from_base64(call["op"]).decode()))}

        self.serve(subject, behave)

    def read(self, op: str) -> bytes:
        keys = [key for key in MOMENTS[self.batch % 2] if key > op.split(" ")[2]]
        if self.moves:
            self.moves -= 1
            self.batch += 1
        return " ".join(["MORE" if keys[2:] else "OK", *keys[:2]]).encode()

    def changes(self, op: str) -> bytes:
        """Return one change, so that every other page ends in the middle of a move."""
        batch, index = map(int, op.partition("@")[0].split("."))
        topic, key = ("delete", "put")[index], "za"[(batch + index) % 2]
        entry = u64(batch) + u32(index) + u64(0) + sized("") + u64(0) + sized(key) + sized(topic) + bytes(13)
        return u8(PageState.ENTRIES) + u64(batch + index) + u32(1 - index) + u32(1) + entry + bytes(16)

    async def keys(self, application: str = "kv") -> list[str]:
        return await Calls(self.connect(state_machine=application), "shop").keys("", deadline())

    async def test_one_page_takes_one_question(self) -> None:
        self.respond("READ", lambda _: b"OK a b")
        self.assertEqual((await self.keys(), self.asked("READ"), self.asked("POSITION")), (["a", "b"], [0], []))

    async def test_a_key_that_moves_between_the_pages_is_listed_once(self) -> None:
        for self.moves in 0, 2, 3, 2, 3, 100, 100:
            self.assertEqual(await self.keys(), MOMENTS[self.batch % 2])

    async def test_a_change_after_the_last_page_is_left_out(self) -> None:
        def run_ahead(op: str) -> bytes:
            """Return a whole move, and the first half of the next."""
            parts = [self.changes(at)[17:-16] for at in (op, f"{self.batch}.1", f"{self.batch + 1}.0")]
            return u8(PageState.ENTRIES) + u64(self.batch + 1) + u32(1) + u32(3) + b"".join(parts) + bytes(16)

        self.moves = 2
        self.respond("CHANGES", run_ahead)
        self.assertEqual(await self.keys(), MOMENTS[self.batch % 2])

    async def test_without_the_changes_a_list_waits_for_a_quiet_moment_or_fails(self) -> None:
        def refuse(_: str) -> bytes:
            raise RefusedError("PERMISSION_DENIED", "no")

        for changes in refuse, lambda _: page(PageState.GAP, 1000), lambda _: page(PageState.OTHER_HISTORY, 1000):
            self.respond("CHANGES", changes)
            self.moves = 3
            self.assertEqual(await self.keys(), MOMENTS[self.batch % 2])

            self.moves = 100
            with self.assertRaisesRegex(UnavailableError, "use page"):
                await self.keys()

    async def test_the_changes_of_another_application_are_not_taken_for_its_keys(self) -> None:
        self.moves = 3
        self.assertEqual((await self.keys("shop"), self.asked("CHANGES")), (MOMENTS[self.batch % 2], []))

    async def test_pages_from_a_history_that_was_lost_are_read_again(self) -> None:
        positions = [page(PageState.IDLE, 100), page(PageState.IDLE, 99)]
        self.respond("POSITION", lambda _: positions.pop(0) if positions else page(PageState.IDLE, 99))
        self.moves = 2
        self.assertEqual(await self.keys(), MOMENTS[self.batch % 2])
