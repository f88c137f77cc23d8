"""Decodes the proof that an epoch began (docs/internals/epochs.md). Members decides whether to believe it."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from ._config import MAX_REPLICAS, Replica
from ._crypto import digest, is_public_key
from ._encoding import Reader, sized, u32
from ._errors import check
from ._message import Message

_WITH_SETTINGS = 1 << 31
_MAX_SETTINGS = 4096
_MAX_CHAIN_BYTES = 32 << 20
_ADDRESS = re.compile(r"nodes\[[0-9]+\]\.(host|port|peer_port)")

Settings = dict[str, str]


class Epoch(NamedTuple):
    number: int
    boundary: int
    config: bytes
    incarnations: list[int]  # A replica without a vote has the incarnation 0.
    settings: Settings | None  # None stands for the settings with which the cluster began.
    encoded: bytes


class State(NamedTuple):
    epoch: int
    batch: int
    config: bytes
    next_config: bytes
    encoded: bytes


class Vote(NamedTuple):
    epoch: int
    replica: int
    incarnation: int
    batch: int
    digest: bytes
    boundary: int
    signed: bytes
    signature: bytes


class Proof(NamedTuple):
    before: Epoch | None  # None stands for the epoch with which the cluster began.
    epoch: Epoch
    state: State
    votes: list[Vote]
    original: Settings | None  # The first epoch that changes the settings carries the original ones.
    encoded: bytes


def _parse_proof(encoded: bytes) -> Proof:
    r = Reader(encoded)
    has_before = r.uint(1)
    check(has_before <= 1, "the proof of an epoch must begin with 0 or 1")
    before = _read_epoch(r) if has_before else None
    epoch = _read_epoch(r)
    state = _read_state(r)
    votes = [_read_vote(r) for _ in r.items(MAX_REPLICAS)]
    original = _parse_settings(r.sized()) if epoch.settings and not (before and before.settings) else None
    r.end()
    return Proof(before, epoch, state, votes, original, encoded)


def parse_chain(encoded: bytes) -> Iterator[Proof]:
    """Decode the field `chain` of a signed document, one proof at a time."""
    if not encoded:
        return
    check(len(encoded) <= _MAX_CHAIN_BYTES, f"the chain of proofs exceeds the limit of {_MAX_CHAIN_BYTES} bytes")
    r = Reader(encoded)
    for _ in range(r.uint(4)):
        yield _parse_proof(r.sized())
    r.end()


def encode_chain(proofs: Sequence[Proof]) -> bytes:
    return u32(len(proofs)) + b"".join(sized(proof.encoded) for proof in proofs)


def _read_epoch(r: Reader) -> Epoch:
    start = r.offset
    number, boundary, config = r.uint(8), r.uint(8), r.take(32)
    has_settings, length = divmod(r.uint(4), _WITH_SETTINGS)
    check(length <= MAX_REPLICAS, f"an epoch lists {length} replicas, but at most {MAX_REPLICAS} are allowed")
    # Each incarnation is followed by a nonce and a time, which only replicas need.
    incarnations = [Reader(r.take(4 + 8 + 8)).uint(4) for _ in range(length)]
    settings = _parse_settings(r.sized()) if has_settings else None
    return Epoch(number, boundary, config, incarnations, settings, r.since(start))


def _read_state(r: Reader) -> State:
    start = r.offset
    epoch, batch = r.uint(8), r.uint(8)
    r.take(3 * 32 + 8 + 8)  # Skip the three roots, the size of the history, and the time.
    return State(epoch, batch, config=r.take(32), next_config=r.take(32), encoded=r.since(start))


def _read_vote(r: Reader) -> Vote:
    start = r.offset
    check(r.uint(2) == 1, "a vote has an unknown version")
    return Vote(
        epoch=r.uint(8),
        replica=r.uint(2),
        incarnation=r.uint(4),
        batch=r.uint(8),
        digest=r.take(32),
        boundary=r.uint(8),
        signed=r.since(start),
        signature=r.take(64),
    )


def _parse_settings(encoded: bytes) -> Settings:
    r = Reader(encoded)
    pairs = [(r.string(), r.string()) for _ in r.items(_MAX_SETTINGS)]
    r.end()
    settings = dict(pairs)
    check(0 < len(settings) == len(pairs), "the settings are empty, or have two values for one name")
    return settings


def replicas_of(settings: Settings) -> tuple[Replica | None, ...]:
    """Return the replicas that some settings list, as if all of them voted."""
    values = Message(settings)
    length = values.uint("replicas")
    check(1 <= length <= MAX_REPLICAS, f"the settings must list between 1 and {MAX_REPLICAS} replicas")

    def replica(i: int) -> Replica | None:
        key = values.string(f"nodes[{i}].key")
        if not key:
            return None
        check(is_public_key(key), f"the settings have an invalid key for replica {i}")
        return Replica(key, values.string(f"nodes[{i}].host"), values.uint(f"nodes[{i}].port"))

    return tuple(replica(i) for i in range(length))


def check_digests(cluster: bytes, proof: Proof) -> None:
    """Check that all votes are for the proof's state, and that this state commits to everything else in the proof."""
    before, epoch, state = proof.before, proof.epoch, proof.state

    def demand(condition: object, problem: str) -> None:
        check(condition, f"the proof of epoch {epoch.number} {problem}")

    demand(epoch.number == state.epoch + 1 and epoch.boundary == state.batch, "does not follow its state")
    certified = (state.epoch, state.batch, state.batch, digest("ckpt", cluster, state.encoded))
    for vote in proof.votes:
        demand((vote.epoch, vote.batch, vote.boundary, vote.digest) == certified, "has a vote for another state")
    demand(digest("config", cluster, epoch.encoded) == state.next_config, "has a state that names another next epoch")
    if before:
        demand(digest("config", cluster, before.encoded) == state.config, "has a state of a different epoch")
        demand(epoch.settings or not before.settings, "has no settings, although the previous epoch has some")
    if proof.original:
        agreed = [sized(name) + sized(value) for name, value in proof.original.items() if not _ADDRESS.fullmatch(name)]
        expected = before.config if before else state.config
        demand(digest("config", cluster, u32(len(agreed)), *agreed) == expected, "has the wrong original settings")
