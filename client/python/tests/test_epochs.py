"""Tests which epochs and members a client believes.

The members of an epoch are a string with one letter for each replica's key. A capital letter stands for a replica that
has no vote yet.
"""

import unittest
from collections.abc import Sequence
from dataclasses import dataclass, replace

from fakes import BATCH, ID, NEXT, ClusterTest, answer, chain, config_of, deadline, key_of, secret_of
from pbft_client import VerificationError
from pbft_client._answer import Question, Subject
from pbft_client._cluster import Cluster
from pbft_client._crypto import digest, tagged
from pbft_client._encoding import sized, u8, u32, u64
from pbft_client._members import Members
from pbft_client._message import Message
from pbft_client._proof import parse_proof


@dataclass(frozen=True)
class Parts:
    """The proof that an epoch began, in parts that a test can replace."""

    before: bytes
    after: bytes
    state: bytes
    votes: list[bytes]

    def assemble(self) -> bytes:
        return u8(1) + self.before + self.after + self.state + u32(len(self.votes)) + b"".join(self.votes)


def epoch(number: int, members: str) -> bytes:
    settings = {"replicas": str(len(members))}
    settings |= {f"nodes[{i}].key": key_of(name.lower()) for i, name in enumerate(members)}
    encoded = u32(len(settings)) + b"".join(sized(name) + sized(value) for name, value in settings.items())

    head = u64(number) + u64(number) + bytes(32) + u32(len(members) + (1 << 31))
    incarnations = b"".join(u32(name.islower()) + bytes(16) for name in members)
    return head + incarnations + sized(encoded)


def change(number: int, old: str, new: str, signers: str) -> Parts:
    """Return the proof that an epoch began. The signers are some of the members before it."""
    before, after = epoch(number - 1, old), epoch(number, new)
    state = u64(number - 1) + u64(number) + bytes(112) + digest("config", ID, before) + digest("config", ID, after)

    def vote_of(name: str) -> bytes:
        signer = b"\0\1" + u64(number - 1) + bytes([0, old.index(name)]) + u32(name.islower())
        vote = signer + u64(number) + digest("ckpt", ID, state) + u64(number)
        return vote + secret_of(name.lower()).sign(tagged("ckpt", ID, vote))

    return Parts(before, after, state, [vote_of(name) for name in signers])


def reached(file: str, *proofs: Parts) -> int | str:
    """Return the epoch to which some proofs lead a file, or "forged" if they are refused."""
    try:
        return Members.of(config_of(file)).follow([proof.assemble() for proof in proofs], len(proofs)).epoch
    except VerificationError:
        return "forged"


class ProofTest(unittest.TestCase):
    def test_genuine_votes_prove_no_other_members(self) -> None:
        genuine = change(1, "abcd", "abce", "abc")
        invented = change(1, "abcd", "wxyz", "")
        forgeries = {
            "another epoch": replace(genuine, after=invented.after),
            "another epoch and state": replace(invented, votes=genuine.votes),
            "another previous epoch": replace(genuine, before=epoch(0, "abcD")),
        }

        self.assertEqual(reached("abcd", genuine), 1)
        for name, forged in forgeries.items():
            self.assertEqual(reached("abcd", forged), "forged", name)
            self.assertFalse(Members.of(config_of("abcd")).is_consistent(parse_proof(forged.assemble())), name)

    def test_a_voter_counts_once_in_a_proof(self) -> None:
        self.assertEqual(reached("abcd", change(1, "abcd", "wxyz", "aaa")), "forged")

    def test_retired_keys_below_a_quorum_forge_no_epoch(self) -> None:
        # The forger has f+1 of the file's keys, and claims that the others have just replaced its own.
        self.assertEqual(reached("abcd", change(1, "xycd", "abcd", "xycd")), 0)
        # It claims that the others had no vote.
        self.assertEqual(reached("abcd", change(1, "ABcd", "wxyz", "cd")), 0)

    def test_a_file_may_list_a_newcomer_as_a_voter(self) -> None:
        self.assertEqual(reached("abcde", change(1, "abcdE", "abcde", "abc")), 1)

    def test_a_forger_cannot_lower_the_quorum_of_a_proved_epoch(self) -> None:
        grown = change(1, "abcd", "abcde", "abc")
        self.assertEqual(reached("abcd", grown, change(2, "abcde", "vwxyz", "abcd")), 2)
        self.assertEqual(reached("abcd", grown, change(2, "abcdE", "vwxyz", "abc")), 1)

    def test_a_forger_cannot_give_a_newcomer_a_vote(self) -> None:
        added = change(1, "abcd", "abcdE", "abc")
        self.assertEqual(reached("abcd", added, change(2, "abcdE", "vwxyz", "abc")), 2)
        self.assertEqual(reached("abcd", added, change(2, "abcDe", "vwxyz", "abe")), 1)

    def test_a_proof_needs_a_quorum_of_the_voters_that_it_names(self) -> None:
        self.assertEqual(reached("abcde", change(1, "abcde", "vwxyz", "abc")), "forged")

    def test_a_saved_proof_from_before_a_seal_leads_nowhere(self) -> None:
        saved = Message({"epoch": 1, "chain": chain([change(1, "abcd", "abce", "abc").assemble()])})
        for number, last in (0, "e"), (1, "d"):
            file = replace(config_of("abcd"), epoch=number)
            self.assertEqual(Members.of(file).follow_saved(saved).keys[3], key_of(last))

    def test_a_receipts_chain_keeps_every_change_of_a_key_or_a_vote(self) -> None:
        members = Members.of(config_of("abcd"))
        for old, new, is_kept in ("abcd", "abce", True), ("abcdE", "abcde", True), ("abcd", "abcd", False):
            self.assertEqual(members.changes_voters(parse_proof(change(1, old, new, "").assemble())), is_kept, old)


class ConfirmationTest(ClusterTest):
    async def hear(self, cluster: Cluster, number: int, batches: Sequence[int]) -> None:
        """Have a client verify an answer of an epoch. It needs only f+1 signatures, and has one for each batch."""
        question = Question(Subject.PROGRESS, b"shop")
        signed = answer(await question.encode(ID, None), u64(NEXT), batches, epoch=number)
        await cluster.answer_in(self.parse({"answer": signed}), question, asked_at=self.clock())

    async def test_an_epoch_without_a_proof_needs_a_quorum(self) -> None:
        cluster = self.connect(relays=1)
        await cluster.confirm(deadline())

        with self.assertRaises(VerificationError):
            await self.hear(cluster, 1, [BATCH] * 2)
        self.assertFalse(cluster.confirmed)

        await self.hear(cluster, 1, [BATCH] * 3)
        await self.hear(cluster, 1, [BATCH] * 2)

    async def test_a_clock_that_is_set_back_does_not_prolong_a_confirmation(self) -> None:
        cluster = self.connect(relays=1)
        await cluster.confirm(deadline())
        self.assertTrue(cluster.confirmed)

        self.clock.return_value -= 60
        self.assertFalse(cluster.confirmed)

    async def test_an_answer_by_f_plus_one_is_followed_by_a_confirmation(self) -> None:
        self.lie("PROGRESS", self.answering(u64(NEXT), [BATCH] * 2))
        await self.connect(relays=1).ask_at(self.endpoint(0), Question(Subject.PROGRESS, b"shop"))
        self.assertEqual(self.calls, [(0, "PROGRESS"), (0, "NUMBERS")])

    async def test_any_batch_of_a_later_epoch_is_the_latest(self) -> None:
        cluster = self.connect(relays=1)
        await self.hear(cluster, 0, [BATCH] * 2)
        await self.hear(cluster, 1, [2] * 3)
        self.assertEqual(cluster.executed, 2)

        cluster.note_executed(0, BATCH)
        self.assertEqual(cluster.executed, 2)

    async def test_the_latest_batch_is_given_up_only_if_a_whole_quorum_is_behind_it(self) -> None:
        cluster = self.connect(relays=1)
        for batches, latest in ([BATCH] * 3, BATCH), ([2, 2, BATCH], BATCH), ([2] * 3, 2):
            self.lie("NUMBERS", self.answering(bytes(16), batches))
            await cluster.confirm(deadline())
            self.assertEqual(cluster.executed, latest, batches)
