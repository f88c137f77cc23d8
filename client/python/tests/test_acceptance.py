"""Tests what a client believes, against endpoints that can sign anything with too few keys, or with the wrong ones."""

from fakes import BATCH, KEY, NEXT, ClusterTest, Json, answer, chain, deadline, executed, proof
from pbft_client import PbftError, Receipt, RefusedError, UnknownOutcomeError, VerificationError
from pbft_client._answer import Question, Subject
from pbft_client._encoding import to_base64, u8, u64
from pbft_client._once import ask_about
from pbft_client._writer import Writer

ALL = range(4)


async def write(writer: Writer) -> Receipt:
    return await writer.submit(b"op", None, False, deadline())


class WriteTest(ClusterTest):
    async def send(self, relays: int = 0) -> str:
        """Send one request, and return its result or the name of the error."""
        writer = self.writer(relays)
        try:
            receipt = await writer.send(await writer.sign(b"op", None, deadline()), False, deadline())
        except PbftError as error:
            return type(error).__name__
        return (receipt.result or b"").decode()

    async def test_a_receipt_needs_f_plus_one_signatures(self) -> None:
        self.lie("WRITE", lambda call: executed(call, b"false", signers=1))
        self.assertEqual(await self.send(), "true")

    async def test_the_receipt_of_another_session_is_not_ours(self) -> None:
        self.lie("WRITE", lambda call: executed(dict(call, session=call["session"] ^ 1)))
        self.assertEqual(await self.send(), "NumberTakenError")

    async def test_a_receipt_needs_an_outcome(self) -> None:
        self.lie("WRITE", lambda call: {"receipt": executed(call, b"false")["receipt"]})
        self.assertEqual(await self.send(), "true")

    async def test_the_receipt_of_another_operation_is_not_ours(self) -> None:
        self.lie("WRITE", lambda call: executed(dict(call, op=to_base64(b"other"))))
        self.assertEqual(await self.send(), "NumberTakenError")

    async def test_a_late_response_needs_a_new_confirmation(self) -> None:
        def late(call: Json) -> Json:
            self.clock.return_value += 5
            return executed(call)

        self.lie("WRITE", late)
        self.assertEqual(await self.send(relays=1), "true")
        self.assertEqual(self.calls[-2:], [(0, "WRITE"), (0, "NUMBERS")])

    async def test_only_a_quorum_confirms_the_members(self) -> None:
        cluster = self.connect(relays=1)
        question = Question(Subject.PROGRESS, b"shop")
        body = await question.encode(cluster.members.cluster, None)
        for signers in 2, 3:
            response = self.parse({"answer": answer(body, u64(NEXT), [BATCH] * signers)})
            await cluster.answer_in(response, question, asked_at=self.clock())
            self.assertEqual(cluster.confirmed, signers == 3)

    async def test_one_signature_does_not_close_a_number(self) -> None:
        self.lie("WRITE", lambda _: RefusedError("OUT_OF_RANGE", "closed"))
        self.lie("OUTCOME", lambda call: {"answer": answer(call, u8(0), [BATCH])})
        self.assertEqual(await self.send(), "true")

    async def test_only_a_quorum_can_refuse_a_number_as_used(self) -> None:
        self.lie("WRITE", lambda _: RefusedError("ALREADY_EXISTS", "used"), at=[0, 1])
        self.assertEqual(await self.send(), "true")
        self.lie("WRITE", lambda _: RefusedError("ALREADY_EXISTS", "used"), at=[2])
        self.assertEqual(await self.send(), "NumberTakenError")

    async def test_relays_cannot_refuse_a_number_as_used(self) -> None:
        self.lie("WRITE", lambda _: RefusedError("ALREADY_EXISTS", "used"), at=ALL)
        self.assertEqual(await self.send(relays=4), UnknownOutcomeError.__name__)

    async def test_any_other_refusal_leaves_the_outcome_unknown(self) -> None:
        for code in "OUT_OF_RANGE", "PERMISSION_DENIED", "INVALID_ARGUMENT":
            self.calls.clear()
            self.lie("WRITE", lambda _: RefusedError(code, "no"), at=ALL)
            self.assertEqual(await self.send(), UnknownOutcomeError.__name__, code)

    async def test_one_signer_cannot_raise_or_lower_since(self) -> None:
        for batch in 1 << 40, 0:
            for subject, result in ("NUMBERS", bytes(16)), ("PROGRESS", u64(NEXT)):
                self.lie(subject, self.answering(result, [batch, BATCH, BATCH]), at=ALL)
            self.assertEqual((await self.writer(relays=1).sign(b"op", None, deadline())).get("since"), BATCH)

    async def test_a_stale_answer_does_not_lower_since(self) -> None:
        self.lie("PROGRESS", self.answering(u64(NEXT), [1, 1]))
        self.assertEqual((await self.writer(relays=1).sign(b"op", None, deadline())).get("since"), BATCH)

    async def test_one_signature_does_not_raise_the_next_number(self) -> None:
        self.lie("PROGRESS", self.answering(u64(NEXT + 5000), [BATCH]))
        self.assertLess((await write(self.writer())).number, NEXT + 5000)


class ReadTest(ClusterTest):
    async def test_a_keys_record_needs_a_quorum(self) -> None:
        self.lie("KEY", self.answering(b"false", [BATCH] * 2))
        self.assertEqual((await ask_about(self.connect(), KEY, "shop", "key", deadline())).result, b"")

    async def test_every_question_has_a_new_nonce(self) -> None:
        first: list[Json] = []

        def replay(call: Json) -> Json:
            first.append(call)
            return {"answer": answer(first[0], b"old")}

        self.lie("READ", replay)
        cluster = self.connect()
        await cluster.ask_at(self.endpoint(0), Question(Subject.READ, b"op"))
        with self.assertRaises(VerificationError):
            await cluster.ask_at(self.endpoint(0), Question(Subject.READ, b"op"))

    async def test_an_earlier_epoch_is_refused(self) -> None:
        cluster = self.connect()
        self.lie("READ", lambda call: {"answer": answer(call, b"", epoch=1) | {"chain": chain([proof(1)])}})
        await cluster.ask_at(self.endpoint(0), Question(Subject.READ, b"op"))
        with self.assertRaises(VerificationError):
            await cluster.ask_at(self.endpoint(1), Question(Subject.READ, b"op"))

    async def test_an_old_proof_does_not_lead_back_to_a_retired_key(self) -> None:
        self.lie("READ", lambda call: {"answer": answer(call, b"", epoch=1) | {"chain": chain([proof(1)])}})
        with self.assertRaises(VerificationError):
            await self.connect(keys="abce").ask_at(self.endpoint(0), Question(Subject.READ, b"op"))
