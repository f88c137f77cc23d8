"""Tests that no response makes the event loop work for long, and that long chains of genuine proofs still work."""

import asyncio
import json
import unittest
from contextlib import suppress
from unittest import mock

from fakes import FOUNDERS, ClusterTest, Json, answer, chain, config_of, deadline, proof, receipt
from pbft_client import VerificationError, _members
from pbft_client._answer import Question, Subject
from pbft_client._lineage import Lineage
from pbft_client._members import Members
from pbft_client._message import Message
from pbft_client._pacer import Pacer
from pbft_client._proof import chain_steps, parse_proof

LARGE = 30_000  # Two proofs with this much padding make a step.


def genuine(count: int) -> list[bytes]:
    return [proof(number, padding=LARGE) for number in range(1, count + 1)]


class ChainTest(ClusterTest):
    async def asyncSetUp(self) -> None:
        await super().asyncSetUp()
        self.parsed = mock.Mock(wraps=parse_proof)
        self.enterContext(mock.patch("pbft_client._members.parse_proof", self.parsed))
        self.enterContext(mock.patch("pbft_client._lineage.parse_proof", self.parsed))

    def show(self, proofs: list[bytes], epoch: int, keys: str = FOUNDERS) -> None:
        self.lie("READ", lambda call: {"answer": answer(call, b"", keys=keys, epoch=epoch) | {"chain": chain(proofs)}})

    async def most_in_one_turn(self, work: "asyncio.Future[Json]") -> int:
        """Return the most proofs that were decoded while no other task could run."""
        most = 0
        while not work.done():
            before = self.parsed.call_count
            await asyncio.sleep(0)
            most = max(most, self.parsed.call_count - before)
        await work
        return most

    async def test_junk_chains_are_read_one_step_at_a_time(self) -> None:
        self.show([proof(1, "wxyz", "wxyz", padding=LARGE)] * 10, 1)
        cluster = self.connect()
        reads = [cluster.ask_at(self.endpoint(0), Question(Subject.READ, b"")) for _ in range(4)]
        self.assertLessEqual(await self.most_in_one_turn(asyncio.gather(*reads)), 2)
        self.assertEqual((self.parsed.call_count, cluster.members.epoch), (40, 0))

    async def test_proofs_that_are_not_needed_are_not_decoded(self) -> None:
        cluster = self.connect()
        for proofs, epoch in ([b"junk"], 0), (genuine(1), 1), (genuine(3), 2):
            self.show(proofs, epoch)
            await cluster.ask_at(self.endpoint(0), Question(Subject.READ, b""))
            self.assertEqual(self.parsed.call_count, epoch)

    async def test_a_long_chain_is_followed_across_attempts(self) -> None:
        self.show([*genuine(19), proof(20, FOUNDERS, "abce", padding=LARGE)], 20, "abce")
        cluster = self.connect()
        attempt = asyncio.create_task(cluster.ask_at(self.endpoint(0), Question(Subject.READ, b"")))
        while self.parsed.call_count < 10:
            await asyncio.sleep(0)
        attempt.cancel()
        await asyncio.wait([attempt])
        self.assertEqual(cluster.members.epoch, 10)

        await cluster.ask_at(self.endpoint(0), Question(Subject.READ, b""))
        self.assertEqual((len(cluster.members.chain), self.parsed.call_count), (20, 20))

    async def test_a_current_file_skips_the_proofs_that_lead_to_it(self) -> None:
        self.show([*genuine(5), proof(6, FOUNDERS, "abce"), proof(7, "abce", "abcf")], 7, "abcf")
        cluster = self.connect(keys="abce")
        await cluster.ask_at(self.endpoint(0), Question(Subject.READ, b""))
        self.assertEqual(cluster.members.epoch, 7)

    async def test_earlier_proofs_are_checked_in_steps_and_only_once(self) -> None:
        lineage = Lineage(Members.of(config_of(FOUNDERS)), 0, Pacer())
        await lineage.hear("a", 10, chain(genuine(10)))
        calls = asyncio.gather(*(lineage.encode(10, False, deadline()) for _ in range(3)))
        self.assertLessEqual(await self.most_in_one_turn(calls), 2)
        self.assertEqual((calls.result()[0], self.parsed.call_count), (chain(genuine(10)), 10))

    async def test_a_source_has_one_claim_for_each_real_epoch(self) -> None:
        lineage = Lineage(Members.of(config_of(FOUNDERS)), 0, Pacer())
        forged = [proof(number, signers="wxy", padding=i) for number in (1, 2, 3) for i in range(2, 7)]
        await lineage.hear("a", 2, chain(forged))
        self.assertEqual((await lineage.encode(2, False, deadline()), self.parsed.call_count), ("", 2))

    async def test_one_source_cannot_add_to_the_chain_that_others_show(self) -> None:
        lineage = Lineage(Members.of(config_of(FOUNDERS)), 0, Pacer())
        await lineage.hear("a", 1, chain([proof(1, "wxyz", "wxyz")]))
        for source in "bc":
            await lineage.hear(source, 1, chain([proof(1)]))
        self.assertEqual(await lineage.encode(1, False, deadline()), chain([proof(1)]))


class StepTest(unittest.IsolatedAsyncioTestCase):
    async def test_a_pacer_rests_for_as_long_as_it_has_worked(self) -> None:
        clock = self.enterContext(mock.patch("pbft_client._pacer.time"))
        sleep = self.enterContext(mock.patch("asyncio.sleep"))
        clock.thread_time.side_effect = [0, 0.25, 1, 1, 2, 2]
        pacer = Pacer()
        for _ in range(3):
            await pacer.run(1, lambda: None)
        sleep.assert_awaited_once_with(0.25)

    def test_a_chain_is_decoded_only_as_far_as_it_is_read(self) -> None:
        proofs = [bytes([i]) * (33_000 + i) for i in range(6)]
        self.assertEqual([step for _, step in chain_steps(chain(proofs))], [proofs[:2], proofs[2:4], proofs[4:]])
        steps = chain_steps(chain(proofs)[:-8] + "!" * 8)
        self.assertEqual(next(steps)[1], proofs[:2])
        self.assertRaises(VerificationError, list, steps)

    def test_no_proof_makes_a_step_large(self) -> None:
        self.assertRaises(VerificationError, next, chain_steps(chain([bytes(200_000)])))


class SignatureTest(ClusterTest):
    async def verifications(self, document: Json) -> int:
        """Return how many signatures a client checks if it gets a document as the receipt of request 1 of shop."""
        with mock.patch.object(_members, "verify", return_value=False) as verify, suppress(VerificationError):
            await self.connect().receipt_in(self.parse({"receipt": document}), "shop", 1)
        return verify.call_count

    async def test_at_most_one_signature_of_each_replica_is_checked(self) -> None:
        document = receipt({"client": "shop", "number": 1, "op": ""}, b"")
        self.assertEqual(await self.verifications(document | {"signatures": [{"replica": i} for i in range(64)]}), 4)
        self.assertEqual(await self.verifications(document | {"signatures": [{"replica": 0}] * 64}), 0)

    async def test_no_signature_is_checked_for_another_client(self) -> None:
        self.assertEqual(await self.verifications(receipt({"client": "other", "number": 1, "op": ""}, b"")), 0)


class JsonTest(unittest.TestCase):
    def test_many_or_nested_values_are_refused(self) -> None:
        for value in "[" + "0," * 5000 + "0]", "[" * 5000 + "]" * 5000:
            self.assertRaises(VerificationError, Message.parse, f'{{"a":{value}}}')

    def test_a_long_number_is_refused(self) -> None:
        self.assertRaises(VerificationError, Message.parse, '{"a":%s}' % ("1" * 21))

    def test_only_short_texts_may_take_more_memory_than_their_bytes(self) -> None:
        long = "A" * 20_000
        self.assertEqual(Message.parse(json.dumps({"a": long, "b": "zoë"})).string("b"), "zoë")
        for value in [{"b": long + "😀"}], {long + "😀": 0}:
            for escaped in True, False:
                self.assertRaises(VerificationError, Message.parse, json.dumps({"a": value}, ensure_ascii=escaped))
