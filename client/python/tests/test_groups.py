"""Tests the writes that share a group, against a ledger in memory and endpoints that lie about it."""

import asyncio
import time
from collections.abc import Callable, Sequence
from dataclasses import astuple, replace
from typing import Any, NamedTuple
from unittest import mock

from fakes import BATCH, ID, KEY, NEXT, ClusterTest, Json, answer, chain, config_of, deadline, proof, receipt, settle
from pbft_client import (
    ApplicationError,
    Key,
    NoProofError,
    Receipt,
    RefusedError,
    UnavailableError,
    UnknownOutcomeError,
    VerificationError,
    verify_answer,
)
from pbft_client._calls import Calls
from pbft_client._crypto import digest, tagged, verify
from pbft_client._encoding import Reader, from_base64, sized, to_base64, u8, u64
from pbft_client._message import to_json
from pbft_client._request import key_digest, signed_session, with_signature
from pbft_client._transport import NoRouteError

ALL = range(4)


class Request(NamedTuple):
    number: int
    kind: int
    signed: bytes

    @property
    def op(self) -> bytes:
        return self.signed[40:] if self.kind == 5 else self.signed


class Group(NamedTuple):
    client: str
    session: int
    requests: list[Request]


def group_in(call: Json) -> Group:
    encoded = from_base64(call["group"])
    assert verify(KEY.public_key, tagged("group", ID, encoded), from_base64(call["signature"])[32:])

    reader = Reader(encoded)
    group = Group(reader.string(), reader.uint(8), [])
    for _ in reader.items(256):
        group.requests.append(Request(reader.uint(8), reader.uint(1), reader.sized()))
        assert reader.take(12).hex() == "7ff800000000000100000000"
    reader.end()
    return group


def proving(
    group: Group,
    listed: Sequence[Request] | None = None,
    result: Callable[[bytes], bytes] = bytes.upper,
    subject: str = "GROUP",
    signers: int = 2,
) -> Json:
    """Return the response that proves some requests of a group, or all. An operation's result is itself in capitals."""
    listed = group.requests if listed is None else listed
    op = u64(group.session) + sized(group.client) + b"".join(u64(r.number) for r in group.requests)
    question = {"subject": f"SUBJECT_{subject}", "op": to_base64(op), "nonce": to_base64(bytes(16))}

    entries = [
        u64(r.number) + digest("request", ID, u8(r.kind), r.signed) + digest("value", ID, result(r.op)) for r in listed
    ]
    signed = answer(question, u64(BATCH + 1) + b"".join(entries), [BATCH] * signers)
    return {"answer": signed, "results": [result(r.op) for r in listed]}


def false(_: bytes) -> bytes:
    return b"false"


class LedgerTest(ClusterTest):
    """The endpoints share a ledger, which executes each number once."""

    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.enterContext(mock.patch("pbft_client._gatherer._LONGEST_WAIT", 3600))
        self.enterContext(mock.patch("pbft_client._gate._LEAST_FOR_WAVES", 1000))
        self.now = self.enterContext(mock.patch("pbft_client._groups.time")).monotonic
        self.now.return_value = time.monotonic()

        self.used: dict[int, tuple[int, bytes]] = {}  # The session and the operation of each number.
        self.groups: list[Group] = []
        self.singles: list[Json] = []
        self.released = asyncio.Event()
        self.released.set()

        self.serve("GROUP", self.order_group)
        self.serve("WRITE", self.order_single)
        self.serve("OUTCOME", self.outcome)
        self.serve("RECEIPT", self.receipt)
        self.client = self.open()

    def open(self, relays: int = 0, key: Key = KEY, **settings: Any) -> Calls:
        settings.setdefault("rules_version", 9)
        cluster = self.connect(relays, **settings)
        cluster.key = key
        return Calls(cluster, "shop", group_writes=True)

    def execute(self, call: Json) -> Group:
        group = group_in(call)
        self.groups.append(group)
        for request in group.requests:
            self.used.setdefault(request.number, (group.session, request.op))
        return group

    async def order_group(self, call: Json) -> Json:
        group = self.execute(call)
        await self.released.wait()
        return proving(group, [r for r in group.requests if self.used[r.number][0] == group.session])

    async def order_single(self, call: Json) -> Json:
        self.singles.append(call)
        session = int.from_bytes(signed_session(ID, call)[0], "big")
        self.used.setdefault(call["number"], (session, from_base64(call["op"])))
        return await self.receipt(call)

    async def outcome(self, call: Json) -> Json:
        number = Reader(from_base64(call["op"])).uint(8)
        if number not in self.used:
            raise RefusedError("NOT_FOUND", "the number is open")
        return {"answer": answer(call, u8(1) + u64(self.used[number][0]))}

    async def receipt(self, call: Json) -> Json:
        op = self.used[call["number"]][1]
        return {"receipt": receipt({"client": "shop", "number": call["number"], "op": to_base64(op)}, op.upper())}

    def refuse(self, error: Exception, at: Sequence[int] = ALL) -> None:
        self.serve("GROUP", mock.AsyncMock(side_effect=error), at)

    async def begin(self, *ops: bytes, key: str | None = None, until: float = 0) -> list[asyncio.Task[Receipt]]:
        await self.client.writer().learn_numbers(deadline())
        writes = [asyncio.create_task(self.client.submit(op, None, True, key, until or deadline())) for op in ops]
        await settle()
        return writes

    async def write(self, *ops: bytes, key: str | None = None) -> list[Receipt]:
        """Make concurrent writes, and check that each is executed once, gets its own result, and has no proof."""
        before = len(self.used)
        receipts = await asyncio.gather(*await self.begin(*ops, key=key))
        self.assertEqual([(r.op, r.result) for r in receipts], [(op, op.upper()) for op in ops])
        for found in receipts:
            self.assertRaises(NoProofError, getattr, found, "proof")
        self.assertEqual(sorted(op for session, op in list(self.used.values())[before:] if session), sorted(ops))
        return receipts


class GroupTest(LedgerTest):
    async def test_concurrent_writes_share_a_group(self) -> None:
        receipts = await self.write(b"a", b"b", b"a")
        (group,) = self.groups
        self.assertEqual((group.session % (1 << 32), self.singles), (0, []))
        expected = [("shop", r.number, 1, r.op, r.op.upper(), BATCH + 1, 0, (0, 1)) for r in group.requests]
        self.assertEqual([astuple(r) for r in receipts], [(*fields, False, None) for fields in expected])
        self.assertEqual(self.client.cluster.executed, BATCH + 1)

    async def test_a_lone_write_is_a_group_with_a_session_of_its_own(self) -> None:
        await self.write(b"a")
        await self.write(b"b", key="order-1")
        first, second = self.groups
        self.assertNotEqual(first.session, second.session)
        self.assertEqual(second.requests[0][1:], (5, key_digest("order-1") + u64(BATCH + 1) + b"b"))

    async def test_a_group_has_at_most_256_requests_and_262042_bytes(self) -> None:
        await self.write(*[b"a"] * 300)
        self.assertEqual([len(group.requests) for group in self.groups], [256, 44])

        for size, counts in (130_891, [2]), (130_892, [1, 1]):
            self.groups.clear()
            await self.write(b"a" * 131_001, b"b" * size, key="k")
            self.assertEqual([len(group.requests) for group in self.groups], counts)

    async def test_a_write_that_is_too_large_goes_alone(self) -> None:
        await self.write(b"a", b"b" * 300_000, b"c")
        self.assertEqual(([len(group.requests) for group in self.groups], len(self.singles)), ([2], 1))

    async def test_the_writes_in_flight_stay_within_the_window(self) -> None:
        self.client = self.open(client_window=16)
        self.released.clear()
        with mock.patch("pbft_client._gatherer._LONGEST_WAIT", 0):
            writes = await self.begin(*[b"a"] * 40)
        self.assertEqual(len(self.used), 8)
        self.released.set()
        await asyncio.gather(*writes)

    async def test_no_group_closes_the_number_of_a_slow_one(self) -> None:
        self.client = self.open(client_window=16)
        self.enterContext(mock.patch("pbft_client._gatherer._LONGEST_WAIT", 0))
        self.released.clear()
        writes = await self.begin(b"slow")
        self.serve("GROUP", mock.AsyncMock(side_effect=lambda call: proving(self.execute(call))))
        for _ in range(5):
            writes += await self.begin(*[b"a"] * 4)
        self.assertEqual(max(self.used) - min(self.used), 13)  # Two numbers are left for renewals.
        self.released.set()
        await asyncio.gather(*writes)

    async def test_a_refusal_by_the_application_concerns_only_its_write(self) -> None:
        refused, other = await self.begin(b"error no", b"a")
        self.assertIsInstance(refused.exception(), ApplicationError)
        self.assertEqual(other.result().text, "A")

    async def test_chosen_numbers_and_stored_requests_stay_single(self) -> None:
        writer = self.client.writer()
        stored = await writer.send(await writer.sign(b"a", None, deadline()), False, deadline())
        chosen = await self.client.submit(b"b", NEXT + 99, False, None, deadline())
        self.assertTrue(stored.proof and chosen.proof)
        self.assertEqual(self.groups, [])

    async def test_a_saved_answer_needs_f_plus_one_signatures(self) -> None:
        def saved(signers: int) -> str:
            return to_json(proving(Group("shop", 1 << 32, [Request(1, 1, b"a")]), signers=signers))

        self.assertEqual(verify_answer(config_of("abcd"), saved(2)).subject, "SUBJECT_GROUP")
        self.assertRaises(VerificationError, verify_answer, config_of("abcd"), saved(1))


class AcceptanceTest(LedgerTest):
    async def despite(self, lie: Callable[[Group], Json]) -> None:
        """Check two writes, while the first endpoint executes nothing, and responds with a lie."""
        self.lie("GROUP", lambda call: lie(group_in(call)))
        await self.write(b"a", b"b")

    async def test_swapped_results_are_refused(self) -> None:
        await self.despite(lambda group: proving(group) | {"results": [b"B", b"A"]})

    async def test_a_result_needs_its_digest(self) -> None:
        await self.despite(lambda group: proving(group) | {"results": [b"A", b"false"]})

    async def test_a_result_cannot_be_withheld_or_added(self) -> None:
        for results in [b"A"], [b"A", b"B", b"C"]:
            await self.despite(lambda group: proving(group) | {"results": results})
        self.assertEqual(self.singles, [])

    async def test_the_entry_of_another_request_is_not_ours(self) -> None:
        await self.despite(lambda group: proving(group, [r._replace(signed=b"other") for r in group.requests]))

    async def test_the_entry_of_another_kind_is_not_ours(self) -> None:
        await self.despite(lambda group: proving(group, [r._replace(kind=2) for r in group.requests], false))

    async def test_the_entry_of_another_number_is_not_ours(self) -> None:
        await self.despite(lambda group: proving(group, [r._replace(number=r.number + 9) for r in group.requests]))

    async def test_the_answer_for_another_session_is_refused(self) -> None:
        await self.despite(lambda group: proving(group._replace(session=group.session ^ 1 << 32)))

    async def test_the_answer_for_another_client_is_refused(self) -> None:
        await self.despite(lambda group: proving(group._replace(client="shoe")))

    async def test_the_answer_for_other_numbers_is_refused(self) -> None:
        await self.despite(lambda group: proving(group._replace(requests=group.requests[:1]), result=false))

    async def test_an_answer_with_another_subject_is_refused(self) -> None:
        await self.despite(lambda group: proving(group, subject="OUTCOME"))

    async def test_an_answer_needs_f_plus_one_signatures(self) -> None:
        await self.despite(lambda group: proving(group, signers=1))

    async def test_an_answer_from_an_earlier_epoch_is_refused(self) -> None:
        def later(call: Json, result: bytes) -> Json:
            return answer(call, result, epoch=1) | {"chain": chain([proof(1)])}

        async def current(call: Json) -> Json:
            response = await self.order_group(call)
            return response | {"answer": later(response["answer"], response["answer"]["result"])}

        self.serve("GROUP", current)
        for subject, result in ("NUMBERS", bytes(16)), ("PROGRESS", u64(NEXT)):
            self.serve(subject, mock.AsyncMock(side_effect=lambda call, r=result: {"answer": later(call, r)}))
        await self.despite(proving)

    async def test_a_late_answer_needs_a_new_confirmation(self) -> None:
        async def late(call: Json) -> Json:
            self.clock.return_value += 5
            return await self.order_group(call)

        self.serve("GROUP", late)
        await self.write(b"a")
        self.assertEqual(self.calls[-2:], [(0, "GROUP"), (0, "NUMBERS")])


class RetryTest(LedgerTest):
    def order_and_refuse(self, code: str, at: Sequence[int] = (0,)) -> None:
        async def respond(call: Json) -> Json:
            self.execute(call)
            raise RefusedError(code, "no")

        self.serve("GROUP", respond, at)

    async def test_a_retry_sends_the_same_bytes(self) -> None:
        self.order_and_refuse("DEADLINE_EXCEEDED")
        await self.write(b"a", b"b", key="k")
        first, second = self.groups
        self.assertEqual((first, self.singles), (second, []))

    async def test_a_group_that_is_ordered_and_then_refused_is_executed_once(self) -> None:
        for code in "FAILED_PRECONDITION", "ALREADY_EXISTS", "INVALID_ARGUMENT", "OUT_OF_RANGE":
            self.client = self.open()
            self.used.clear()
            self.order_and_refuse(code, ALL)
            await self.write(b"a", b"b")

    async def test_a_number_that_is_closed_between_a_group_and_its_retry_is_not_taken_for_unused(self) -> None:
        async def refuse_late(call: Json) -> Json:
            self.execute(call)
            self.lie("PROGRESS", self.answering(u64(NEXT + 5000), [BATCH + 2] * 2), at=ALL)
            await self.client.writer().learn_numbers(deadline())
            raise RefusedError("FAILED_PRECONDITION", "no")

        async def closed(call: Json) -> Json:
            if call["number"] in self.used:
                raise RefusedError("OUT_OF_RANGE", "the number is closed")
            return await self.order_single(call)

        async def outcome(call: Json) -> Json:
            """The replicas search only the batches after the one that the question names."""
            question = Reader(from_base64(call["op"]))
            number, since = question.uint(8), question.uint(8)
            is_hidden = number == self.groups[0].requests[0].number and since > BATCH
            return {"answer": answer(call, u8(0))} if is_hidden else await self.outcome(call)

        self.serve("GROUP", refuse_late)
        self.serve("WRITE", closed)
        self.serve("OUTCOME", outcome)
        await self.write(b"a")

    async def test_no_quorum_can_refuse_the_number_of_a_grouped_write_as_used(self) -> None:
        self.order_and_refuse("INVALID_ARGUMENT")
        self.lie("WRITE", lambda _: RefusedError("ALREADY_EXISTS", "used"), at=ALL)
        self.serve("OUTCOME", mock.AsyncMock(side_effect=RefusedError("NOT_FOUND", "the number is open")))
        (write,) = await self.begin(b"a")
        self.assertEqual(self.asked("WRITE"), [0, 1, 2])
        self.assertIsInstance(write.done() and write.exception(), UnknownOutcomeError)

    async def test_a_stored_request_that_its_group_has_executed_is_never_called_lost(self) -> None:
        writer = self.client.writer()
        request = await writer.sign(b"a", None, deadline())
        self.used[request["number"]] = request["session"] << 32, b"a"
        self.lie("WRITE", lambda _: RefusedError("ALREADY_EXISTS", "used"), at=ALL)
        self.lie("RECEIPT", lambda _: RefusedError("NOT_FOUND", "it has expired"), at=ALL)
        (error,) = await asyncio.gather(writer.send(request, False, deadline()), return_exceptions=True)
        self.assertTrue(isinstance(error, UnknownOutcomeError) and error.executed, error)

    async def test_only_a_write_whose_number_is_lost_gets_a_new_one(self) -> None:
        async def collide(call: Json) -> Json:
            self.used[group_in(call).requests[1].number] = 0, b"b"
            return await self.order_group(call)

        self.serve("GROUP", collide)
        receipts = await self.write(b"a", b"b", b"c")
        (group,) = self.groups
        self.assertEqual([r.number == sent.number for r, sent in zip(receipts, group.requests)], [True, False, True])
        self.assertTrue(self.client.writer().numbers.shared)

    async def test_a_group_that_nobody_can_prove_is_settled_singly(self) -> None:
        self.order_and_refuse("DEADLINE_EXCEEDED", ALL)
        self.now.return_value -= 3600
        await self.write(b"a", b"b")


class GivingUpTest(LedgerTest):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        await self.client.writer().learn_numbers(deadline())
        self.released.clear()

    def submit(self, op: bytes, seconds: float, key: str | None = None) -> asyncio.Task[Receipt]:
        return asyncio.create_task(self.client.submit(op, None, True, key, time.monotonic() + seconds))

    async def pass_time(self, seconds: float) -> None:
        await settle()
        with mock.patch.object(asyncio.get_running_loop(), "time", return_value=time.monotonic() + seconds):
            await settle()

    async def test_the_error_holds_the_write_as_a_single_request(self) -> None:
        patient, cancelled, hasty = self.submit(b"a", 3000), self.submit(b"b", 3000), self.submit(b"c", 1000, "k")
        await self.pass_time(1001)
        cancelled.cancel()
        self.released.set()
        self.assertEqual((await patient).text, "A")

        error = hasty.exception()
        assert isinstance(error, UnknownOutcomeError)
        (group,) = self.groups
        names = dict(client="shop", number=group.requests[2].number, session=group.session >> 32, since=BATCH)
        self.assertEqual(dict(error.request, signature=""), dict(names, op="Yw==", idempotency_key="k", signature=""))
        self.assertEqual(error.request, await with_signature(KEY, ID, error.request))
        self.assertEqual(
            ((await self.client.writer().send(error.request, True, deadline())).text, len(self.used)), ("C", 3)
        )

    async def test_a_write_that_has_not_been_signed_is_never_sent(self) -> None:
        earlier = [self.submit(b"a", 3000), self.submit(b"a", 3000)]
        await settle()
        hasty = self.submit(b"b", 1000)
        await self.pass_time(1001)
        self.released.set()
        await asyncio.gather(*earlier)
        await settle()
        self.assertEqual((type(hasty.exception()), len(self.used)), (UnavailableError, 2))

    async def test_closing_leaves_the_outcome_unknown(self) -> None:
        write = self.submit(b"a", 3000)
        await settle()
        self.client.cluster.close()
        with self.assertRaisesRegex(UnknownOutcomeError, "the client is closed"):
            await write

    async def test_a_key_that_fails_after_signing_the_group_leaves_the_outcome_unknown(self) -> None:
        self.refuse(RefusedError("FAILED_PRECONDITION", "no"))

        def sign(data: bytes) -> bytes:
            if self.asked("GROUP"):
                raise OSError("the module was unplugged")
            return KEY.sign(data)

        self.client = self.open(key=replace(KEY, sign=sign))
        with self.assertRaisesRegex(UnknownOutcomeError, "unplugged"):
            await self.submit(b"a", 3000)


class FallbackTest(LedgerTest):
    async def test_groups_begin_when_the_rules_have_been_raised(self) -> None:
        self.client = self.open(rules_version=8)
        await self.write(b"a", b"b")
        self.assertEqual(self.asked("GROUP"), [])

        self.client.cluster.config = replace(self.client.cluster.config, rules_version=9)
        await self.write(b"a", b"b")
        self.assertEqual(self.asked("GROUP"), [0])

    async def test_an_older_relay_is_tried_again_only_after_a_while(self) -> None:
        codes = "NOT_FOUND", "UNIMPLEMENTED", "INVALID_ARGUMENT", "FAILED_PRECONDITION"
        self.client = self.open(relays=1)
        for error in NoRouteError("404"), *(RefusedError(code, "no") for code in codes):
            self.calls.clear()
            self.refuse(error)
            for _ in range(3):
                await self.write(b"a")
            self.assertEqual(self.asked("GROUP"), [0])
            self.now.return_value += 10

    async def test_older_replicas_are_each_tried_only_until_a_quorum_has_refused(self) -> None:
        self.refuse(RefusedError("NOT_FOUND", "no"))
        for _ in range(5):
            await self.write(b"a")
        self.assertEqual(self.asked("GROUP"), [0, 1, 2])

    async def test_one_liar_loses_its_turn_but_cannot_prevent_groups(self) -> None:
        self.refuse(RefusedError("UNIMPLEMENTED", "no"), at=[0])
        for _ in range(4):
            await self.write(b"a", b"b")
        self.assertEqual((self.asked("GROUP"), len(self.singles)), ([0, 1, 1, 1], 2))

    async def test_a_write_that_is_refused_alone_too_costs_no_endpoint_its_turn(self) -> None:
        self.client = self.open(relays=1)
        self.refuse(RefusedError("INVALID_ARGUMENT", "no"))
        self.lie("WRITE", lambda _: RefusedError("INVALID_ARGUMENT", "no"))
        (write,) = await self.begin(b"a")
        self.assertIsInstance(write.exception(), UnknownOutcomeError)

        self.serve("GROUP", self.order_group)
        await self.write(b"b")
        self.assertEqual(len(self.groups), 1)
