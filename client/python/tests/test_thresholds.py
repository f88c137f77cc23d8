"""Tests what the signatures on an answer or a receipt prove."""

import unittest
from collections.abc import Sequence
from contextlib import suppress

from fakes import BATCH, FOUNDERS, ID, Json, answer, config_of, receipt
from pbft_client import Answer, VerificationError, verify_answer, verify_receipt
from pbft_client._crypto import digest
from pbft_client._encoding import to_base64, u8
from pbft_client._feed import PageState
from pbft_client._message import to_json

FILE = config_of(FOUNDERS)
OP = to_base64(b"op")
READ = "REQUEST_KIND_READ"


def saved_answer(subject: str, result: bytes, batches: Sequence[int]) -> str:
    return to_json(answer({"subject": f"SUBJECT_{subject}", "op": OP, "nonce": to_base64(bytes(16))}, result, batches))


def receipt_of(result: bytes, kind: str = "REQUEST_KIND_OPERATION") -> Json:
    return receipt({"client": "shop", "number": 1, "op": OP, "kind": kind}, result)


def with_tombstone(result: bytes) -> Json:
    """Return a receipt in which the digest of the result has taken its place."""
    return receipt_of(result) | {"result": b"", "tombstone": {"digest": digest("value", ID, result)}}


class ThresholdTest(unittest.TestCase):
    def test_f_plus_one_signatures_prove_a_page_only_if_it_stays_true(self) -> None:
        subjects = "LOG", "EVENTS", "CHANGES", "STATE", "POSITION", "WRITES"
        accepted = set()
        for subject in subjects:
            for state in PageState:
                with suppress(VerificationError):
                    verify_answer(FILE, saved_answer(subject, u8(state), [BATCH] * 2))
                    accepted.add((subject, state))

        lasting = {(subject, PageState.ENTRIES) for subject in subjects} | {("CHANGES", PageState.GAP)}
        self.assertEqual(accepted, lasting)

    def test_no_signer_can_raise_an_answers_batch_whatever_its_index(self) -> None:
        for liar in range(3):
            batches = [1 << 40 if i == liar else BATCH for i in range(3)]
            self.assertEqual(verify_answer(FILE, saved_answer("READ", b"true", batches)).batch, BATCH)

    def test_a_result_beside_a_tombstone_is_refused(self) -> None:
        gone = with_tombstone(b"true")
        self.assertIsNone(verify_receipt(FILE, to_json(gone)).result)
        self.assertRaises(VerificationError, verify_receipt, FILE, to_json(gone | {"result": b"false"}))

    def test_a_receipt_proves_a_read_only_if_it_holds_the_applications_answer(self) -> None:
        def read(signed: Json) -> Answer:
            return verify_answer(FILE, to_json(signed))

        value = b"ERROR pbft read: a value"
        escaped = b"ERROR pbft read: =" + value
        self.assertEqual(read(receipt_of(b"true", READ)).result, b"true")
        self.assertEqual(read(receipt_of(escaped, READ)).result, value)
        self.assertEqual(read(receipt_of(escaped)).result, escaped)
        self.assertRaises(VerificationError, read, receipt_of(b"ERROR pbft read: the batch is full", READ))
        self.assertRaises(VerificationError, read, with_tombstone(b"true"))
