"""A cluster in memory whose keys a test holds, so that it can sign anything. A letter names a replica's key."""

import asyncio
import functools
import json
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any
from unittest import IsolatedAsyncioTestCase, mock

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from pbft_client import Config, Key, RefusedError
from pbft_client._answer import SUBJECTS
from pbft_client._cluster import Cluster
from pbft_client._config import Replica
from pbft_client._crypto import digest, format_key, tagged
from pbft_client._encoding import from_base64, sized, to_base64, u8, u32, u64
from pbft_client._members import Members
from pbft_client._message import Message, to_json
from pbft_client._ranking import Ranking
from pbft_client._request import signed_session
from pbft_client._transport import Endpoint
from pbft_client._writer import Writer

ID = bytes(32)
FOUNDERS = "abcd"
NEXT = 1 << 52  # The client id has closed all numbers below this, which is far ahead of the clock.
BATCH = 9  # The last batch that has been executed.

Json = Any
Behaviour = Callable[[Json], Awaitable[Json]]


@functools.cache
def secret_of(name: str) -> Ed25519PrivateKey:
    return Ed25519PrivateKey.from_private_bytes(name.encode() * 32)


@functools.cache
def key_of(name: str) -> str:
    return format_key(secret_of(name).public_key())


KEY = Key(key_of("z"), secret_of("z").sign)


def config_of(keys: str) -> Config:
    replicas = tuple(Replica(key_of(name), "127.0.0.1", i + 1) for i, name in enumerate(keys))
    return Config(ID.hex(), replicas, rules_version=8)


def deadline() -> float:
    """This only turns a hang into a failure."""
    return time.monotonic() + 120


async def settle() -> None:
    """Let all tasks run until they wait for something that only the test can do."""
    for _ in range(100):
        await asyncio.sleep(0)


def answer(
    call: Json, result: bytes, batches: Sequence[int] = (BATCH,) * 3, keys: str = FOUNDERS, epoch: int = 0
) -> Json:
    """Return an answer with one signature for each of the given batches."""
    voters, op = Members.of(config_of(keys)).voters_digest, from_base64(call["op"])
    head = u64(epoch) + u32(len(keys)) + voters + u8(SUBJECTS.index(call["subject"])) + from_base64(call["nonce"])
    statement = tagged("answer", ID, head, sized(""), digest("value", ID, op), digest("value", ID, result))
    signatures = [
        {"replica": i, "n": n, "signature": secret_of(keys[i]).sign(statement + u64(n) + u64(0))}
        for i, n in enumerate(batches)
    ]
    document = dict(call, cluster_id=ID, epoch=epoch, voters=len(keys), voters_digest=voters, result=result)
    return dict(document, signatures=signatures)


def receipt(call: Json, result: bytes, signers: int = 2) -> Json:
    kind = 2 if call.get("kind") == "REQUEST_KIND_READ" else 1
    request = sized(call["client"]) + u64(call["number"]) + u64(BATCH)
    request += digest("request", ID, u8(kind), from_base64(call["op"]))
    statement = tagged("reply", ID, u64(0), request, u8(1), digest("value", ID, result))
    signatures = [{"replica": i, "signature": secret_of(FOUNDERS[i]).sign(statement)} for i in range(signers)]
    return dict(call, cluster_id=ID, kind=kind, n=BATCH, result=result, signatures=signatures)


def executed(call: Json, result: bytes = b"true", signers: int = 2) -> Json:
    """Return the response to a write that has been executed."""
    op = to_base64(u64(call["number"]) + u64(0) + call["client"].encode())
    question = {"subject": "SUBJECT_OUTCOME", "op": op, "nonce": to_base64(bytes(16))}
    outcome = answer(question, u8(1) + signed_session(ID, call)[0], [BATCH] * 2)
    return {"receipt": receipt(call, result, signers), "outcome": outcome}


def page(state: int, following: int) -> bytes:
    """Return a stamped page without entries, which ends before the given batch."""
    return u8(state) + u64(following) + u32(0) + u32(0) + bytes(16)


def proof(number: int, before: str = FOUNDERS, after: str = FOUNDERS, signers: str = "", padding: int = 0) -> bytes:
    """Return the proof of an epoch that changes the keys, and a setting of the given size."""

    def epoch(number: int, keys: str) -> bytes:
        settings = {"replicas": "4", "note": str(number).ljust(padding)}
        for i, name in enumerate(keys):
            settings |= {f"nodes[{i}].key": key_of(name), f"nodes[{i}].host": "127.0.0.1"}
            settings[f"nodes[{i}].port"] = str(i + 1)
        encoded = u32(len(settings)) + b"".join(sized(name) + sized(value) for name, value in settings.items())
        return u64(number) + u64(number) + bytes(32) + u32(4 + (1 << 31)) + (u32(1) + bytes(16)) * 4 + sized(encoded)

    old, new = epoch(number - 1, before), epoch(number, after)
    state = u64(number - 1) + u64(number) + bytes(112) + digest("config", ID, old) + digest("config", ID, new)
    votes = []
    for i, name in enumerate(signers or before[:3]):
        vote = b"\0\1" + u64(number - 1) + bytes([0, i]) + u32(1) + u64(number) + digest("ckpt", ID, state)
        vote += u64(number)
        votes.append(vote + secret_of(name).sign(tagged("ckpt", ID, vote)))
    return u8(1) + old + new + state + u32(len(votes)) + b"".join(votes)


def chain(proofs: Sequence[bytes]) -> str:
    return to_base64(u32(len(proofs)) + b"".join(map(sized, proofs)))


def subject_of(call: Json) -> str:
    return str(call.get("subject", "GROUP" if "group" in call else "WRITE")).removeprefix("SUBJECT_")


async def honest(call: Json) -> Json:
    subject = subject_of(call)
    if subject == "WRITE":
        if call["number"] < NEXT:
            raise RefusedError("OUT_OF_RANGE", "the number is closed")
        return executed(call)

    if subject == "OUTCOME" and from_base64(call["op"])[:8] >= u64(NEXT):
        raise RefusedError("NOT_FOUND", "the number is open")
    results = {"NUMBERS": bytes(16), "PROGRESS": u64(NEXT), "OUTCOME": u8(0), "READ": b"true", "KEY": b""}
    return {"answer": answer(call, results[subject])}


class ClusterTest(IsolatedAsyncioTestCase):
    """Connects clients to four endpoints, which rank in the order of their indexes and are never found to be slow."""

    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)  # It would make the tests several times slower.
        self.calls: list[tuple[int, str]] = []
        self.tokens: list[tuple[str, str]] = []  # Each call's token for its replica, and that for its question.
        self._lies: dict[tuple[int, str], Behaviour] = {}

        transport = mock.Mock(post=self._post, get=mock.AsyncMock(side_effect=RefusedError("UNAVAILABLE", "no")))
        self.handshake = transport.open = mock.AsyncMock()
        self.enterContext(mock.patch("pbft_client._cluster.Transport", return_value=transport))
        self.enterContext(mock.patch.object(Ranking, "order", lambda _, endpoints: endpoints))
        self.enterContext(mock.patch("pbft_client._cluster.PATIENCE", 3600))
        self.enterContext(mock.patch("pbft_client._follow.PATIENCE", 3600))
        self.enterContext(mock.patch("pbft_client._shared_reads.PATIENCE", 3600))
        self.enterContext(mock.patch("pbft_client._groups._PATIENCE", 3600))
        self.enterContext(mock.patch.multiple("pbft_client._failover", _ATTEMPT_TIMEOUT=3600, _LONGEST_ATTEMPT=3600))

        # This is the wall clock, by which the members' confirmation expires. Only a test advances it.
        self.clock = self.enterContext(mock.patch("pbft_client._cluster.time", monotonic=time.monotonic)).time
        self.clock.return_value = 1000

    def connect(self, relays: int = 0, keys: str = FOUNDERS, **settings: Any) -> Cluster:
        config = replace(config_of(keys), **settings)
        cluster = Cluster(config, Members.of(config), KEY, "shop", [self.endpoint(i) for i in range(relays)])
        self.addCleanup(cluster.close)
        return cluster

    def writer(self, relays: int = 0) -> Writer:
        return Writer(self.connect(relays), KEY, "shop")

    def endpoint(self, index: int) -> Endpoint:
        return Endpoint(f"https://127.0.0.1:{index + 1}")

    def lie(self, subject: str, respond: Callable[[Json], Json], at: Sequence[int] = (0,)) -> None:
        """Have some endpoints respond to a subject with what a function returns. An error stands for a refusal."""

        async def behave(call: Json) -> Json:
            # The liar gives up at last, so that a client which keeps asking it fails an assertion instead of hanging.
            response = respond(call) if len(self.asked(subject)) < 10 else await honest(call)
            if isinstance(response, Exception):
                raise response
            return response

        self.serve(subject, behave, at)

    def serve(self, subject: str, behave: Behaviour, at: Sequence[int] = range(4)) -> None:
        self._lies |= {(index, subject): behave for index in at}

    def answering(self, result: bytes, batches: Sequence[int] = (BATCH,) * 3) -> Callable[[Json], Json]:
        return lambda call: {"answer": answer(call, result, batches)}

    def parse(self, response: Json) -> Message:
        return Message.parse(to_json(response))

    def asked(self, subject: str) -> list[int]:
        """Return the endpoints that have been called about a subject, in order."""
        return [index for index, other in self.calls if other == subject]

    async def _post(self, endpoint: Endpoint, path: str, body: Mapping[str, object], token: str = "") -> Message:
        call = json.loads(to_json(body))
        key = int(endpoint.url[-1]) - 1, subject_of(call)
        self.calls.append(key)
        self.tokens.append((token, call.get("token", "")))
        return self.parse(await self._lies.get(key, honest)(call))
