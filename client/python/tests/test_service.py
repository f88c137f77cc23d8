"""Tests how a service moves between client ids, against a ledger in memory in which other processes write too."""

import asyncio
import time
from collections import defaultdict
from typing import Any, NamedTuple
from unittest import mock

from fakes import BATCH, ID, ClusterTest, Json, answer, deadline, executed, receipt, settle
from pbft_client import Receipt, RefusedError, UnknownOutcomeError
from pbft_client._calls import Calls
from pbft_client._encoding import Reader, from_base64, to_base64, u8, u64
from pbft_client._places import Place
from pbft_client._request import signed_session
from pbft_client._service import first_number
from test_groups import group_in, proving

ALL = range(4)
START = 1 << 50  # The next number of every id that has been used before.
OTHER = 7  # The session of another process.


class Entry(NamedTuple):
    session: int
    op: bytes


class IdsTest(ClusterTest):
    """The ids shop and shop/~1 to shop/~3 exist. Under a crowded id, another process takes every number first."""

    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.enterContext(mock.patch("secrets.randbelow", lambda n: n // 2 if n > 1 << 30 else 0))
        self.enterContext(mock.patch("secrets.choice", min))
        self.enterContext(mock.patch("pbft_client._service._ADVICE_PATIENCE", 3600))
        self.enterContext(mock.patch("pbft_client._service._MOVE_PATIENCE", 3600))
        self.enterContext(mock.patch("pbft_client._service._FIRST_PAUSE", 0))

        self.next = dict.fromkeys(["shop", "shop/~1", "shop/~2", "shop/~3"], START)
        self.ledger: dict[str, dict[int, Entry]] = defaultdict(dict)
        self.crowded: dict[str, int] = {}  # How many more numbers the other process will take.
        self.advice: dict[int, Json] = dict.fromkeys(ALL, {"idle": [2], "busy": [0, 1, 3], "creatable": 4})
        self.sent: list[tuple[str, str]] = []  # The id of each request that was sent, and whether it is a read.

        self.serve("GROUP", self.order_group)
        self.serve("WRITE", self.order_single)
        self.serve("OUTCOME", self.outcome)
        self.serve("RECEIPT", self.receipt)
        for index in ALL:
            self.serve("PROGRESS", mock.AsyncMock(side_effect=lambda call, i=index: self.progress(call, i)), [index])
        self.client = self.open()

    def open(self, relays: int = 0, client: str = "shop", service: bool = True, **settings: Any) -> Calls:
        return Calls(self.connect(relays, rules_version=9, **settings), client, group_writes=True, service=service)

    def execute(self, client: str, number: int, entry: Entry, kind: str = "write") -> bool:
        self.sent.append((client, kind))
        if self.crowded.get(client) and number not in self.ledger[client]:
            self.crowded[client] -= 1
            self.ledger[client][number] = Entry(OTHER, b"other")
        self.next[client] = max(self.next.get(client, 0), number + 1)
        return self.ledger[client].setdefault(number, entry).session >> 32 == entry.session >> 32

    async def order_group(self, call: Json) -> Json:
        group = group_in(call)
        won = [r for r in group.requests if self.execute(group.client, r.number, Entry(group.session, r.op))]
        return proving(group, won)

    async def order_single(self, call: Json) -> Json:
        entry = Entry(int.from_bytes(signed_session(ID, call)[0], "big"), from_base64(call["op"]))
        if not self.execute(call["client"], call["number"], entry, "read" if "kind" in call else "write"):
            raise RefusedError("ALREADY_EXISTS", "the number is used")
        return executed(call, entry.op.upper())

    async def outcome(self, call: Json) -> Json:
        query = from_base64(call["op"])
        entry = self.ledger[query[16:].decode()].get(Reader(query).uint(8))
        if not entry:
            raise RefusedError("NOT_FOUND", "the number is open")
        return {"answer": answer(call, u8(1) + u64(entry.session))}

    async def receipt(self, call: Json) -> Json:
        client = from_base64(call["op"]).decode()
        if not (entry := self.ledger[client].get(call["number"])):
            raise RefusedError("NOT_FOUND", "the number is open")
        return {"receipt": receipt({"client": client, "number": call["number"], "op": to_base64(entry.op)}, b"OK")}

    def progress(self, call: Json, index: int) -> Json:
        following = self.next.get(from_base64(call["op"]).decode(), 0)
        return {"answer": answer(call, u64(following), [BATCH] * 2), "service_ids": self.advice[index]}

    def advise(self, **advice: object) -> None:
        self.advice = dict.fromkeys(ALL, advice)

    def searches(self) -> int:
        """Only a search asks the last replica."""
        return self.asked("PROGRESS").count(3)

    def executions(self, op: bytes) -> list[str]:
        return [client for client, entries in self.ledger.items() for entry in entries.values() if entry.op == op]

    async def write(self, op: bytes = b"a", place: Place = Place.IN_TURN) -> Receipt:
        return await self.client.submit(op, None, True, None, deadline(), place)

    async def collide(self) -> str:
        """Make a write that loses one number under the name, and return the id that has executed it."""
        await self.write(b"first")
        self.crowded["shop"] = 1
        found = await self.write()
        self.assertEqual(self.executions(b"a"), [found.client])
        return found.client


class MoveTest(IdsTest):
    async def test_a_process_on_its_own_stays_under_its_name(self) -> None:
        receipts = await asyncio.gather(*(self.write() for _ in range(200)))
        self.assertEqual({r.client for r in receipts}, {"shop"})
        self.assertEqual((self.asked("PROGRESS"), self.asked("GROUP")), ([0], [0, 0]))

    async def test_groups_alone_begin_with_a_full_one(self) -> None:
        self.client = self.open(service=False)
        await asyncio.gather(*(self.write() for _ in range(200)))
        self.assertEqual(self.asked("GROUP"), [0])

    async def test_only_one_write_tries_each_id_before_the_others_follow(self) -> None:
        self.crowded |= {"shop": 20, "shop/~1": 20}
        self.advise(idle=[1, 2])
        await asyncio.gather(*(self.write() for _ in range(20)))
        self.assertEqual((self.executions(b"other"), self.executions(b"a")), (["shop", "shop/~1"], ["shop/~2"] * 20))

    async def test_writes_that_lose_their_numbers_move_together_to_an_idle_id(self) -> None:
        await self.write(b"first")
        self.crowded["shop"] = 20
        receipts = await asyncio.gather(*(self.write() for _ in range(20)))
        self.assertEqual([r.client for r in receipts], ["shop/~2"] * 20)
        self.assertEqual(self.executions(b"a"), ["shop/~2"] * 20)
        self.assertEqual(self.searches(), 1)
        self.assertEqual((await self.write()).client, "shop/~2")

    async def test_groups_alone_never_move(self) -> None:
        self.client = self.open(service=False)
        self.assertEqual(await self.collide(), "shop")

    async def test_a_refused_write_does_not_move(self) -> None:
        refusals = [RefusedError("UNAUTHENTICATED", "no")] * 4

        async def keep_and_refuse(call: Json) -> Json:
            if not refusals:
                return await (self.order_group if "group" in call else self.order_single)(call)
            raise refusals.pop()

        self.serve("GROUP", keep_and_refuse)
        self.serve("WRITE", keep_and_refuse)
        (error,) = await asyncio.gather(self.write(), return_exceptions=True)
        assert isinstance(error, UnknownOutcomeError), error
        self.assertEqual((error.request["client"], self.sent), ("shop", []))

    async def test_signed_requests_and_chosen_numbers_stay_under_the_name(self) -> None:
        await self.collide()
        stored = await self.client.writer().sign(b"b", None, deadline())
        chosen = await self.client.submit(b"c", START + 99, True, None, deadline())
        self.assertEqual((stored["client"], chosen.client), ("shop", "shop"))

    async def test_a_number_alone_finds_its_own_write(self) -> None:
        await self.collide()
        moved = await self.write(b"b")
        self.assertEqual((await self.client.receipt(None, moved.number, deadline())).op, b"b")

    async def test_each_id_has_numbers_of_its_own(self) -> None:
        self.advise(creatable=4)
        del self.next["shop"]  # Ids that are new at the same time would get the same numbers from the clock.
        await self.collide()
        self.assertEqual(self.ledger["shop"].keys() & self.ledger["shop/~4"].keys(), set())

    async def test_a_process_with_an_id_below_the_name_keeps_off_the_name(self) -> None:
        self.client = self.open(client="shop/web")
        self.advise(idle=[0, 3])
        self.crowded["shop/web"] = 1
        self.assertEqual((await self.write()).client, "shop/~3")

    async def test_a_retired_id_is_left(self) -> None:
        await self.collide()
        self.next["shop/~2"] = 1 << 53
        self.crowded["shop/~2"] = 1
        self.advise()
        self.assertEqual((await self.write()).client, "shop")

    async def test_a_name_without_other_ids_only_gets_slower(self) -> None:
        self.advise(busy=[0])
        self.crowded["shop"] = 6
        with mock.patch("pbft_client._service._FIRST_PAUSE", 3600):
            self.assertEqual((await self.write()).client, "shop")
        self.assertEqual(self.searches(), 1)

    async def test_a_release_follows_an_earlier_write_that_moves(self) -> None:
        await self.write()
        self.crowded["shop"] = 1
        await asyncio.gather(self.write(b"earlier"), self.write(b"release", Place.LAST))
        self.assertEqual([entry.op for entry in self.ledger["shop/~2"].values()], [b"earlier", b"release"])


class CreationTest(IdsTest):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.advise(busy=[0], creatable=4)

    async def test_a_read_creates_the_id_before_any_write(self) -> None:
        self.assertEqual(await self.collide(), "shop/~4")
        self.assertEqual([kind for client, kind in self.sent if client == "shop/~4"], ["read", "write"])

    async def test_a_script_with_one_write_creates_no_id(self) -> None:
        self.crowded["shop"] = 1
        self.assertEqual((await self.write()).client, "shop")

    async def test_a_burst_of_first_writes_creates_an_id(self) -> None:
        self.crowded["shop"] = 1
        self.assertEqual([r.client for r in await asyncio.gather(self.write(), self.write())], ["shop/~4"] * 2)

    async def test_no_write_is_signed_for_an_id_whose_creation_is_refused(self) -> None:
        async def refuse_reads(call: Json) -> Json:
            if "kind" in call:
                raise RefusedError("UNAUTHENTICATED", "the id is one too many")
            return await self.order_single(call)

        self.serve("WRITE", refuse_reads)
        self.assertEqual(await self.collide(), "shop")

    async def test_an_idle_id_is_preferred_until_moves_have_not_helped(self) -> None:
        self.advise(idle=[1, 2], creatable=4)
        self.crowded |= {"shop/~1": 2, "shop/~2": 1}
        self.assertEqual(await self.collide(), "shop/~4")
        self.assertEqual(len(self.executions(b"other")), 4)

    async def test_one_liar_cannot_have_an_id_created(self) -> None:
        self.advice |= dict.fromkeys([1, 2, 3], {"busy": [0]})
        self.assertEqual(await self.collide(), "shop")

    async def test_one_liar_cannot_steer_a_process_to_a_busy_id(self) -> None:
        self.advice[0] = {"idle": [1, 1]}
        self.advice |= dict.fromkeys([1, 2, 3], {"idle": [3], "busy": [0, 1]})
        self.assertEqual(await self.collide(), "shop/~3")

    async def test_a_silent_replica_does_not_delay_a_move(self) -> None:
        self.serve("PROGRESS", lambda _: asyncio.Future(), at=[3])
        self.assertEqual(await self.collide(), "shop/~4")

    async def test_a_liar_with_low_numbers_cannot_keep_a_process_moving(self) -> None:
        def gap_of(client: str) -> int:
            """Return a number that is still open, but is followed by one that a former process has used."""
            return max(START, first_number(client))

        def understate(call: Json) -> Json:
            return {"answer": answer(call, u64(gap_of(from_base64(call["op"]).decode())), [BATCH] * 2)}

        for client in self.next:
            self.ledger[client][gap_of(client) + 1] = Entry(OTHER, b"other")
            self.next[client] = gap_of(client) + 2
        self.advise(idle=[1, 2, 3])
        self.serve("PROGRESS", mock.AsyncMock(side_effect=understate), at=[0])
        clients = [(await self.write()).client for _ in range(5)]
        self.assertEqual(clients, ["shop", "shop/~1"] + ["shop/~2"] * 3)

    async def test_a_relay_cannot_have_an_id_created(self) -> None:
        for field, value in ("creatable", 4), ("idle", [4]):
            self.client = self.open(relays=1)
            self.advise(**{field: value})
            await self.write()
            self.crowded["shop"] = 1
            self.assertEqual((await self.write()).client, "shop")
        self.assertNotIn("shop/~4", self.next)

    async def test_a_relay_can_point_to_an_id_that_exists(self) -> None:
        self.client = self.open(relays=1)
        self.advise(idle=[1])
        self.assertEqual(await self.collide(), "shop/~1")


class PauseTest(IdsTest):
    async def pause(self) -> None:
        """Make a write, and let a minute pass."""
        await self.write(b"first")
        self.enterContext(mock.patch("pbft_client._numbers.time")).time.return_value = time.time() + 60
        self.calls.clear()

    async def test_a_pause_costs_no_question(self) -> None:
        await self.pause()
        await self.write()
        self.assertEqual(self.calls, [(0, "GROUP")])

    async def test_a_client_that_has_slept_asks_for_its_number(self) -> None:
        await self.pause()
        self.clock.return_value += 60
        await self.write()
        self.assertEqual(self.asked("PROGRESS"), [0])

    async def test_a_sealed_cluster_is_asked_for_the_number(self) -> None:
        await self.pause()
        with mock.patch.object(self.client.cluster, "_file", mock.Mock(epoch=1)):
            await self.write()
        self.assertEqual(self.asked("PROGRESS"), [0])

    async def test_a_request_that_is_to_be_stored_gets_a_fresh_number(self) -> None:
        await self.pause()
        self.next["shop"] = START + 5000
        self.assertEqual((await self.client.writer().sign(b"a", None, deadline()))["number"], START + 5000)


class RenewalTest(IdsTest):
    """An operation that begins with "slow" is never answered."""

    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.enterContext(mock.patch("pbft_client._gatherer._LONGEST_WAIT", 0))
        self.enterContext(mock.patch("pbft_client._gate._LONGEST_GATHERING", 0))

        async def order(call: Json) -> Json:
            response = await (self.order_group if "group" in call else self.order_single)(call)
            if b"slow" in from_base64(call.get("group") or call["op"]):
                await asyncio.Future()
            return response

        self.serve("GROUP", order)
        self.serve("WRITE", order)

    async def begin(self, ops: list[bytes], place: Place = Place.IN_TURN) -> list[asyncio.Task[Receipt]]:
        writes = [asyncio.create_task(self.write(op, place)) for op in ops]
        for write in writes:
            self.addCleanup(write.cancel)
        for _ in range(10):
            await settle()
        return writes

    async def test_renewals_overtake_writes_that_fill_all_the_room(self) -> None:
        for grouped in False, True:
            self.client = Calls(self.connect(rules_version=9), "shop", group_writes=grouped)
            await asyncio.gather(*(self.write() for _ in range(64)))
            await self.begin([b"slow".ljust(300_000 if i < 70 and grouped else 0) for i in range(600)])
            renewals = await self.begin([b"renew"] * 20, Place.FIRST)
            self.assertTrue(all(renewal.done() for renewal in renewals), f"grouped: {grouped}")

    async def test_renewals_have_the_end_of_the_window_and_no_more(self) -> None:
        self.client = self.open(client_window=64)
        await self.write()
        await self.begin([b"slow"])
        await self.begin([b"a"] * 100)
        renewals = await self.begin([b"renew"] * 10, Place.FIRST)
        self.assertEqual(sum(renewal.done() for renewal in renewals), 8)
        self.assertEqual(max(self.ledger["shop"]), START + 64)

    async def test_a_false_hint_does_not_use_up_the_numbers_of_renewals(self) -> None:
        async def exaggerate(call: Json) -> Json:
            return await self.order_group(call) | {"next": self.next["shop"] + 15}

        self.client = self.open(client_window=64)
        await self.write()
        await self.begin([b"slow"])
        self.serve("GROUP", exaggerate)
        for _ in range(5):
            await self.begin([b"a"])
        (renewal,) = await self.begin([b"renew"], Place.FIRST)
        self.assertTrue(renewal.done())
        self.assertLessEqual(max(self.ledger["shop"]), START + 64)

    async def test_a_renewal_does_not_wait_for_a_move(self) -> None:
        await self.write()
        self.serve("PROGRESS", lambda _: asyncio.Future(), at=[2, 3])
        self.crowded["shop"] = 1
        (moving,) = await self.begin([b"a"])
        (renewal,) = await self.begin([b"renew"], Place.FIRST)
        self.assertEqual((moving.done(), renewal.done()), (False, True))

    async def test_a_release_waits_for_earlier_writes_only(self) -> None:
        await self.write()
        (earlier,) = await self.begin([b"slow"])
        (release,) = await self.begin([b"release"], Place.LAST)
        await self.begin([b"slow too"])
        self.assertEqual(self.executions(b"release"), [])

        earlier.cancel()
        await self.begin([])
        self.assertTrue(release.done())
