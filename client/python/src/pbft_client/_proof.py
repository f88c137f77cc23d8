"""Decodes the proof that an epoch began (docs/internals/epochs.md). Members decides whether to believe it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from ._config import MAX_REPLICAS, Replica
from ._crypto import digest, is_public_key
from ._encoding import Base64Reader, Reader, sized, u32
from ._errors import check
from ._message import Message
from ._pacer import STEP_BYTES

_WITH_SETTINGS = 1 << 31
_MAX_SETTINGS = 4096
_MAX_CHAIN_BYTES = 32 << 20
_MAX_SETTINGS_BYTES = 32768
_MAX_PROOFS = 65536
_MAX_PROOF_BYTES = 128 << 10  # The limits on settings and replicas keep every proof below this.
_INCARNATION_SIZE = 4 + 8 + 8  # Each is followed by a nonce and a time, which only replicas need.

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


def parse_proof(encoded: bytes) -> Proof:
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


def peek(encoded: bytes) -> tuple[int, bytes]:
    """Return the epoch that a proof claims to begin, and its state. This skips the settings, which are slow to read."""
    r = Reader(encoded)
    if r.uint(1):
        _skip_epoch(r)
    return _skip_epoch(r), _read_state(r).encoded


def split_chain(r: Reader) -> Iterator[bytes]:
    """Yield the proofs in the field `chain` of a signed document, without decoding them."""
    if r.size == 0:
        return
    check(r.size <= _MAX_CHAIN_BYTES, f"the chain of proofs exceeds the limit of {_MAX_CHAIN_BYTES} bytes")
    for _ in r.items(_MAX_PROOFS):
        yield r.sized()
    r.end()


def chain_steps(base64: str) -> Iterator[tuple[int, list[bytes]]]:
    """Yield the proofs of a chain in groups that each make one step of a Pacer, together with the groups' sizes."""
    size = 0
    group: list[bytes] = []
    for proof in split_chain(Base64Reader(base64, _MAX_PROOF_BYTES)):
        size += 4 + len(proof)
        group.append(proof)
        if size >= STEP_BYTES:
            yield size, group
            size = 0
            group = []
    if group:
        yield size, group


def encode_chain(proofs: Sequence[Proof]) -> bytes:
    return u32(len(proofs)) + b"".join(sized(proof.encoded) for proof in proofs)


def with_chain(document: str, chain: str) -> str:
    """Add a chain in base64 to a document in JSON."""
    return f'{document[:-1]},"chain":"{chain}"}}'


def merge(chain: Iterable[Proof], more: Iterable[Proof]) -> tuple[Proof, ...]:
    """Add proofs to a chain. One that changed nothing is kept only at the end, so rejoining cannot make it grow."""
    by_epoch = {proof.epoch.number: proof for proof in (*more, *chain)}
    proofs = [by_epoch[number] for number in sorted(by_epoch)]
    return tuple(p for p in proofs if p is proofs[-1] or _terms(p.before) != _terms(p.epoch))


def is_complete(chain: Sequence[Proof]) -> bool:
    """Report whether a chain leads from the cluster's first settings to its last proof without a gap."""
    return all(_terms(proof.before) == _terms(chain[i - 1].epoch if i else None) for i, proof in enumerate(chain))


def _terms(epoch: Epoch | None) -> tuple[Settings, list[bool]] | None:
    """Return an epoch's settings and who votes in it, or None if they are those with which the cluster began."""
    return (epoch.settings, [n > 0 for n in epoch.incarnations]) if epoch and epoch.settings else None


def _read_epoch(r: Reader) -> Epoch:
    start = r.offset
    number, boundary, config = r.uint(8), r.uint(8), r.take(32)
    has_settings, length = divmod(r.uint(4), _WITH_SETTINGS)
    check(length <= MAX_REPLICAS, f"an epoch lists {length} replicas, but at most {MAX_REPLICAS} are allowed")
    incarnations = [Reader(r.take(_INCARNATION_SIZE)).uint(4) for _ in range(length)]
    settings = _parse_settings(r.sized()) if has_settings else None
    return Epoch(number, boundary, config, incarnations, settings, r.since(start))


def _skip_epoch(r: Reader) -> int:
    """Move past an epoch, and return its number."""
    number = r.uint(8)
    r.take(8 + 32)
    has_settings, length = divmod(r.uint(4), _WITH_SETTINGS)
    r.take(length * _INCARNATION_SIZE)
    if has_settings:
        r.sized()
    return number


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
    check(len(encoded) <= _MAX_SETTINGS_BYTES, f"the settings exceed the limit of {_MAX_SETTINGS_BYTES} bytes")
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
        port = values.string(f"nodes[{i}].port")  # Nobody signs the original addresses, so they cannot spoil a proof.
        return Replica(key, values.string(f"nodes[{i}].host"), int(port) if re.fullmatch("[0-9]{1,5}", port) else 0)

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
        indexes = range(len(replicas_of(proof.original)))
        addresses = {f"nodes[{i}].{name}" for i in indexes for name in ("host", "port", "peer_port")}
        agreed = [sized(name) + sized(value) for name, value in proof.original.items() if name not in addresses]
        expected = before.config if before else state.config
        demand(digest("config", cluster, u32(len(agreed)), *agreed) == expected, "has the wrong original settings")
