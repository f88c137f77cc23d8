"""Collects the whole chain of proofs, so that the founding file verifies whatever the client saves."""

import asyncio
import time
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from ._encoding import to_base64
from ._errors import VerificationError
from ._members import Members, max_faulty, quorum
from ._pacer import Pacer
from ._proof import Proof, chain_steps, encode_chain, is_complete, merge, parse_proof, peek

_GRACE = 1  # Even a call whose time has run out gets this many seconds to check the proofs for its result.


class _Claim(NamedTuple):
    """A proof that is not confirmed. It stays encoded, because decoding can make it ten times as large."""

    state: bytes  # It commits to everything in the proof but the votes.
    encoded: bytes


class _Shown(NamedTuple):
    epoch: int
    claims: dict[int, _Claim]  # There is at most one for each epoch that has really begun.


class Lineage:
    """The proofs from the cluster's first epoch onwards. They are only passed on, and never decide whom to trust.

    A client cannot verify the proofs that precede its configuration, and a faulty replica could invent some to spoil
    a receipt. Each must therefore come from f+1 voters, or from a majority of the relays.
    """

    def __init__(self, members: Members, relays: int, pacer: Pacer) -> None:
        self.chain: tuple[Proof, ...] = ()
        self.settled = 0  # There is nothing more to learn about the epochs up to this one.
        self._relays = relays
        self._shown: dict[str, _Shown] = {}
        self._encoded: dict[tuple[int, bool], str] = {}
        self._members = members
        self._pacer = pacer
        self._checking = asyncio.Lock()  # Concurrent calls must not each check the same proofs.

    def advance(self, members: Members) -> None:
        """Add the proofs that the client has followed."""
        self._members = members
        self._shown.clear()  # Their sources may have been retired.
        self._add(members.chain)

    async def hear(self, source: str, epoch: int, chain: str) -> None:
        """Record the chain, in base64, that a voter or a relay has shown along with a verified answer."""
        members = self._members
        claims: dict[int, _Claim] = {}

        def note(proofs: list[bytes]) -> None:
            for encoded in proofs:
                number, state = peek(encoded)
                if number <= epoch:
                    claims[number] = _Claim(state, encoded)

        for size, proofs in chain_steps(chain):
            await self._pacer.run(size, partial(note, proofs))
        if members is not self._members:  # The source may have been retired in the meantime.
            return
        self._shown[source] = _Shown(epoch, claims)
        self._encoded.clear()

        async with self._checking:
            await self._review(epoch)

    async def encode(self, epoch: int, abridged: bool, deadline: float) -> str:
        """Return the chain up to an epoch, in base64. A receipt needs only the changes of keys and voters."""
        key = epoch, abridged
        if key in self._encoded:
            return self._encoded[key]

        unconfirmed: list[Proof] = []
        with suppress(TimeoutError):  # The result is valid in any case.
            async with asyncio.timeout_at(max(deadline, time.monotonic() + _GRACE)), self._checking:
                if key not in self._encoded:
                    await self._review(epoch)  # A probe may have run out of time for this.
                    # If too few endpoints can be reached, their word is better than no chain at all.
                    if len(self._shown) < self._weak_quorum:
                        await self._collect(len(self._shown), unconfirmed)
                    self._encoded[key] = self._encode(unconfirmed, epoch, abridged)
                return self._encoded[key]
        return self._encode(unconfirmed, epoch, abridged)

    def _encode(self, unconfirmed: list[Proof], epoch: int, abridged: bool) -> str:
        chain = [p for p in merge(self.chain, unconfirmed) if p.epoch.number <= epoch]
        chain = [p for p in chain if not abridged or self._members.changes_voters(p)]
        return to_base64(encode_chain(chain)) if chain else ""

    @property
    def _weak_quorum(self) -> int:
        return self._relays // 2 + 1 if self._relays else max_faulty(len(self._members.voters)) + 1

    async def _review(self, epoch: int) -> None:
        """Extend the chain by what enough sources have shown, and note if there is no more to learn up to an epoch."""
        agreed: list[Proof] = []
        try:
            await self._collect(self._weak_quorum, agreed)
        finally:  # If the time runs out in a long chain, the next call need not check these proofs again.
            if agreed:
                self._add(agreed)

        if self._is_exhausted(epoch):
            self.settled = max(self.settled, epoch)

    def _is_exhausted(self, epoch: int) -> bool:
        """Report whether a quorum, or every relay, has reached an epoch without showing a proof that the chain lacks.

        The chain may still have a gap, if the cluster has been sealed, or if no replica has kept its beginning.
        """
        known = {proof.state.encoded for proof in self.chain}
        current = [shown for shown in self._shown.values() if shown.epoch >= epoch]
        without_news = [shown for shown in current if all(claim.state in known for claim in shown.claims.values())]
        return len(without_news) >= (self._relays or quorum(len(self._members.voters)))

    async def _collect(self, needed: int, agreed: list[Proof]) -> None:
        """Append the new proofs that enough sources have shown to a list."""
        known = {proof.epoch.number for proof in self.chain}
        sources = [shown.claims for shown in self._shown.values()]
        for claims in sources:
            for number, claim in claims.items():
                if number in known or sum(number in s and s[number].state == claim.state for s in sources) < needed:
                    continue
                if proof := await self._pacer.run(len(claim.encoded), partial(self._decode, claim)):
                    known.add(number)
                    agreed.append(proof)

    def _decode(self, claim: _Claim) -> Proof | None:
        """Return a proof, unless it is malformed or inconsistent."""
        with suppress(VerificationError):
            proof = parse_proof(claim.encoded)
            return proof if self._members.is_consistent(proof) else None
        return None

    def _add(self, proofs: Iterable[Proof]) -> None:
        self.chain = merge(self.chain, proofs)
        self._encoded.clear()
        if self.chain and is_complete(self.chain):
            self.settled = max(self.settled, self.chain[-1].epoch.number)
