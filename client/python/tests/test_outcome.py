"""Tests what a client concludes about a write when the endpoints refuse it, or have only a part of its receipt."""

import hashlib

from fakes import BATCH, ID, KEY, NEXT, ClusterTest, Json, deadline, executed, receipt
from pbft_client import NumberTakenError, PbftError, Receipt, RefusedError, SignedRequest, UnknownOutcomeError
from pbft_client._crypto import digest
from pbft_client._encoding import to_base64, u8, u64
from pbft_client._outcome import Delivery
from pbft_client._request import signed_session, with_signature
from pbft_client._writer import Writer

ALL = range(4)
OP = to_base64(b"op")
CHOSEN = SignedRequest(client="shop", number=NEXT, session=0, op=OP, signature="")
OTHER = SignedRequest(client="shop", number=NEXT, session=0, op=to_base64(b"other"), signature="")
AUTOMATIC = SignedRequest(client="shop", number=NEXT, session=7, since=BATCH, op=OP, signature="")
NAMED = SignedRequest(client="shop", number=NEXT, session=7, since=BATCH, idempotency_key="key", op=OP, signature="")


class OutcomeTest(ClusterTest):
    async def send(self, request: SignedRequest, check: bool = False) -> Receipt:
        self.calls.clear()  # The liars would otherwise give up.
        return await self.writer().send(await with_signature(KEY, ID, request), check, deadline())

    def refuse(self, subject: str, code: str) -> None:
        self.lie(subject, lambda _: RefusedError(code, "no"), at=ALL)

    def execute_under(self, request: SignedRequest) -> None:
        """Have the replicas sign that the number was executed under the session of a request."""
        self.lie("OUTCOME", self.answering(u8(1) + signed_session(ID, request)[0]), at=ALL)

    def record_key(self, op: bytes) -> None:
        """Have the replicas keep the key for a short result of request 128 of "shop/b", whose receipt is gone."""
        head = hashlib.sha256(op).digest()[:16] + bytes([BATCH, 0x80, 1])
        self.lie("KEY", self.answering(head + u8(6) + b"shop/b" + u8(2 * 5) + b"first"), at=ALL)
        self.refuse("RECEIPT", "OUT_OF_RANGE")

    def close_number(self) -> None:
        """Have the replicas sign that the number was closed unused."""
        self.refuse("WRITE", "OUT_OF_RANGE")
        self.lie("OUTCOME", self.answering(u8(0)), at=ALL)

    async def test_the_receipt_of_an_ordered_read_is_not_that_of_a_write(self) -> None:
        self.lie("WRITE", lambda call: executed(dict(call, kind="REQUEST_KIND_READ")))
        with self.assertRaises(NumberTakenError):
            await self.send(CHOSEN)

    async def test_the_receipt_behind_a_refusal_must_be_of_our_operation(self) -> None:
        self.refuse("WRITE", "OUT_OF_RANGE")
        self.execute_under(OTHER)
        self.lie("RECEIPT", lambda _: {"receipt": receipt(OTHER, b"false")}, at=ALL)
        with self.assertRaises(NumberTakenError):
            await self.send(CHOSEN)

    async def test_no_refusal_outweighs_a_proved_execution(self) -> None:
        self.refuse("WRITE", "ALREADY_EXISTS")
        self.execute_under(AUTOMATIC)
        self.refuse("RECEIPT", "NOT_FOUND")
        with self.assertRaises(PbftError) as caught:
            await self.send(AUTOMATIC)
        self.assertTrue(isinstance(caught.exception, UnknownOutcomeError) and caught.exception.executed)

    async def test_the_execution_of_another_operation_does_not_prove_ours(self) -> None:
        self.refuse("WRITE", "OUT_OF_RANGE")
        self.execute_under(OTHER)
        self.refuse("RECEIPT", "OUT_OF_RANGE")
        with self.assertRaises(UnknownOutcomeError) as caught:
            await self.send(CHOSEN)
        self.assertFalse(caught.exception.executed)

    async def test_without_an_outcome_a_receipt_that_may_be_anothers_settles_nothing(self) -> None:
        self.refuse("OUTCOME", "INVALID_ARGUMENT")
        self.lie("RECEIPT", lambda _: {"receipt": receipt(CHOSEN, b"true")}, at=ALL)
        request = await with_signature(KEY, ID, AUTOMATIC)

        async def settle(code: str, strict: bool = False, contested: bool = False) -> object:
            self.refuse("WRITE", code)
            return await Delivery(self.connect(relays=1), KEY, request, strict, contested).run(deadline(), None)

        self.assertIsInstance(await settle("OUT_OF_RANGE"), Receipt)
        with self.assertRaises(RefusedError):
            await settle("OUT_OF_RANGE", strict=True)
        with self.assertRaises(RefusedError):
            await settle("OUT_OF_RANGE", contested=True)
        with self.assertRaises(RefusedError):
            await settle("ALREADY_EXISTS")

    async def test_a_write_of_which_only_a_digest_is_left_does_not_pass_a_check(self) -> None:
        response = executed(AUTOMATIC)
        response["receipt"] |= {"result": b"", "tombstone": {"digest": digest("value", ID, b"true")}}
        self.lie("WRITE", lambda _: response, at=ALL)

        self.assertIsNone((await self.send(AUTOMATIC)).result)
        with self.assertRaises(UnknownOutcomeError) as caught:
            await self.send(AUTOMATIC, check=True)
        self.assertTrue(caught.exception.executed)

    async def test_the_record_of_a_key_names_the_first_request(self) -> None:
        self.close_number()
        self.record_key(b"op")
        first = await self.send(NAMED)
        self.assertEqual((first.client, first.number, first.result, first.repeated), ("shop/b", 128, b"first", True))

    async def test_the_record_of_another_operation_is_not_our_result(self) -> None:
        self.record_key(b"other")
        self.refuse("WRITE", "OUT_OF_RANGE")
        with self.assertRaises(UnknownOutcomeError):
            await self.send(NAMED)

        self.close_number()
        with self.assertRaises(RefusedError) as caught:
            await self.send(NAMED)
        self.assertEqual(caught.exception.code, "FAILED_PRECONDITION")

    async def test_a_lost_number_leaves_a_named_write_unknown_until_its_key_is_looked_up(self) -> None:
        self.close_number()
        with self.assertRaises(NumberTakenError):
            await self.send(NAMED)

        self.refuse("KEY", "PERMISSION_DENIED")
        with self.assertRaises(UnknownOutcomeError):
            await self.send(NAMED)

    async def test_the_search_for_a_request_begins_at_its_own_batch(self) -> None:
        asked = []

        def closed(call: Json) -> Json:
            asked.append(call["op"])
            return self.answering(u8(0))(call)

        self.refuse("WRITE", "OUT_OF_RANGE")
        self.lie("OUTCOME", closed, at=ALL)
        with self.assertRaises(NumberTakenError):
            await self.send(AUTOMATIC)
        self.assertEqual(asked, [to_base64(u64(NEXT) + u64(BATCH) + b"shop")])

    async def test_either_the_file_or_the_request_can_insist_on_an_outcome(self) -> None:
        self.lie("WRITE", lambda call: {"receipt": receipt(call, b"another's")})

        async def result_of(request: SignedRequest, rules_version: int) -> bytes | None:
            writer = Writer(self.connect(rules_version=rules_version), KEY, "shop")
            return (await writer.send(await with_signature(KEY, ID, request), False, deadline())).result

        without_since = SignedRequest(client="shop", number=NEXT, session=7, op=OP, signature="")
        self.assertEqual(await result_of(without_since, 3), b"another's")
        self.assertEqual(await result_of(without_since, 4), b"true")
        self.assertEqual(await result_of(AUTOMATIC, 3), b"true")

    async def test_a_liar_cannot_pretend_that_the_replicas_sign_no_outcomes(self) -> None:
        self.lie("PROGRESS", lambda _: RefusedError("INVALID_ARGUMENT", "no"))
        self.assertEqual((await self.writer().sign(b"op", None, deadline())).get("since"), BATCH)

    async def test_under_old_rules_the_receipt_for_a_closed_number_is_not_that_of_a_new_write(self) -> None:
        self.refuse("PROGRESS", "INVALID_ARGUMENT")
        self.refuse("OUTCOME", "INVALID_ARGUMENT")
        self.refuse("WRITE", "OUT_OF_RANGE")
        self.lie("RECEIPT", lambda call: {"receipt": receipt(dict(CHOSEN, number=call["number"]), b"true")}, at=ALL)
        with self.assertRaises(UnknownOutcomeError):
            await Writer(self.connect(rules_version=3), KEY, "shop").submit(b"op", None, False, deadline())
