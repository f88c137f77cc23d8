"""Tests against the published vectors, which the Go client and the TypeScript library pass too."""

import json
import re
import time
import unittest
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from pbft_client import Config, Key, SignedRequest, VerificationError
from pbft_client._answer import SUBJECTS, Question, Subject
from pbft_client._cluster import Cluster
from pbft_client._crypto import format_key
from pbft_client._encoding import from_base64, to_base64
from pbft_client._key import sign_token
from pbft_client._members import Members
from pbft_client._message import Message
from pbft_client._request import with_signature

DOCS = Path(__file__).resolve().parents[3] / "docs"


async def verify(case: Message) -> None:
    config = Config.parse(case.string("config"))
    cluster = Cluster(config, Members.of(config), None, case.string("caller"), ())
    request, response = case.message("request"), case.message("response")
    subject = Subject(request.choice("subject", SUBJECTS))
    question = Question(subject, request.binary("op"), request.uint("number"), request.binary("nonce"))
    if subject == Subject.RECEIPT:
        await cluster.receipt_in(response, question.op.decode(), question.number)
    else:
        await cluster.answer_in(response, question, asked_at=time.time())


class VectorTest(unittest.IsolatedAsyncioTestCase):
    async def test_only_valid_answers_are_accepted(self) -> None:
        cases = Message(json.loads((DOCS / "answers.json").read_bytes())).messages("cases")
        self.assertEqual({case.flag("valid") for case in cases}, {True, False})
        for case in cases:
            with self.subTest(case.string("name")):
                if case.flag("valid"):
                    await verify(case)
                else:
                    with self.assertRaises(VerificationError):
                        await verify(case)

    async def test_signatures_are_those_of_the_manual(self) -> None:
        manual = re.sub(r"\s", "", (DOCS / "reference/signing.md").read_text(encoding="utf-8"))
        secret = Ed25519PrivateKey.from_private_bytes(bytes(range(32)))
        key, cluster = Key(format_key(secret.public_key()), secret.sign), bytes(range(0xA0, 0xC0))
        op = to_base64(b"put colour green")
        unsigned = SignedRequest(client="alice", number=7, session=0, op=op, signature="")
        request = await with_signature(key, cluster, unsigned)
        self.assertIn(f"signature:{from_base64(request['signature']).hex()}`", manual)
        replica = bytes.fromhex(manual.partition("replicakey:")[2][:64])
        self.assertIn(f"token:{await sign_token(key, cluster, replica, 1800000000)}`", manual)
