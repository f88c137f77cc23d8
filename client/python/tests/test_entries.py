"""Tests the direct reads of a program's entries, against replicas that sign the oldest page that a question allows."""

from collections.abc import Sequence

from fakes import BATCH, ClusterTest, Json, answer, deadline, page
from pbft_client import Page, RefusedError
from pbft_client._calls import Calls
from pbft_client._encoding import Reader, from_base64, sized, u8, u32, u64
from pbft_client._feed import PageState

KEYS = [b"", b"a", b"a/1", b"a/2", b"b\xff"]
NOW = b"%d" % BATCH  # Each value is the batch of its page.


class EntriesTest(ClusterTest):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.downloads: list[int] = []  # The number of entries in each page.
        self.sealed = False
        self.serve("POSITION", self.position)
        self.serve("STATE", self.state)
        self.client = Calls(self.connect(state_machine="program"), "shop")

    async def position(self, call: Json) -> Json:
        return {"answer": answer(call, page(PageState.IDLE, BATCH + 1))}

    async def state(self, call: Json) -> Json:
        if self.sealed:
            self.sealed = False
            return {"answer": answer(call, u8(PageState.OTHER_HISTORY))}

        op = from_base64(call["op"])
        r = Reader(op + u32(1000) + u8(0))  # This stands in for a limit that is left out.
        batch = int(r.sized().split(b".")[0]) - 1
        prefix, start, limit, shape = r.sized(), r.sized(), r.uint(4), r.uint(1)
        keys = [key for key in KEYS if key.startswith(prefix) and (key == start if shape == 2 else key >= start)]
        listed = [sized(key) + sized(b"" if shape == 1 else b"%d" % batch) for key in keys[:limit]]
        self.downloads.append(len(listed))

        rest = keys[limit:]
        head = u8(PageState.ENTRIES) + u64(batch) + bytes(16) + u8(len(rest) > 0) + sized(rest[0] if rest else b"")
        return {"answer": answer(call, head + u32(len(listed)) + b"".join(listed))}

    def refuse_limits(self, at: Sequence[int]) -> None:
        async def behave(call: Json) -> Json:
            op = from_base64(call["op"])
            r = Reader(op)
            if sum(len(sized(r.sized())) for _ in range(3)) < len(op):
                raise RefusedError("INVALID_ARGUMENT", "op: must be three byte strings")
            return await self.state(call)

        self.serve("STATE", behave, at)

    async def check_reads(self) -> None:
        for key in *KEYS, b"a/", b"c":
            self.assertEqual(await self.client.get(key, deadline()), NOW if key in KEYS else None)
        self.assertEqual(await self.client.keys("", deadline()), ["", "a", "a/1", "a/2", "b\udcff"])

        for prefix, after, limit, want in (
            ("a", "", 2, Page(("a", "a/1"), (NOW, NOW), True)),
            ("a", "a", 2, Page(("a/1", "a/2"), (NOW, NOW), False)),
            ("a/", "a", 1, Page(("a/1",), (NOW,), True)),
            ("a", "b", 1, Page((), (), False)),
            ("", "", 1, Page(("", "a"), (NOW, NOW), True)),
        ):
            self.assertEqual(await self.client.page(prefix, after, limit, True, deadline()), want)
        self.assertEqual(await self.client.page("a/", "", 5, False, deadline()), Page(("a/1", "a/2"), (), False))

    async def test_reads_show_the_entries_as_of_now(self) -> None:
        await self.check_reads()

    async def test_reads_are_the_same_if_the_replicas_know_no_limits(self) -> None:
        self.refuse_limits(range(4))
        await self.check_reads()

    async def test_a_liar_cannot_make_a_get_download_other_entries(self) -> None:
        self.refuse_limits([0])
        self.assertEqual((await self.client.get("a", deadline()), self.downloads), (NOW, [1]))

    async def test_a_seal_does_not_make_an_entry_seem_absent(self) -> None:
        self.sealed = True
        self.assertEqual(await self.client.get("a", deadline()), NOW)
