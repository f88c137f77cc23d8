"""Collects the whole chain of proofs, so that the founding file verifies whatever the client saves."""

from collections.abc import Iterable
from typing import NamedTuple

from ._encoding import to_base64
from ._members import Members, max_faulty, quorum
from ._proof import Proof, encode_chain, is_complete, merge


class _Shown(NamedTuple):
    epoch: int
    proofs: dict[bytes, Proof]  # The keys are the proofs' states, which commit to everything but the votes.


class Lineage:
    """The proofs from the cluster's first epoch onwards. They are only passed on, and never decide whom to trust.

    A client cannot verify the proofs that precede its configuration, and a faulty replica could invent some to spoil
    a receipt. Each must therefore come from f+1 voters, or from a majority of the relays.
    """

    def __init__(self, members: Members, relays: int) -> None:
        self.chain: tuple[Proof, ...] = ()
        self.settled = 0  # There is nothing more to learn about the epochs up to this one.
        self._relays = relays
        self._shown: dict[str, _Shown] = {}
        self._encoded: dict[tuple[int, bool], str] = {}
        self._members = members

    def advance(self, members: Members) -> None:
        """Add the proofs that the client has followed."""
        self._members = members
        self._shown.clear()  # Their sources may have been retired.
        self._add(members.chain)

    def hear(self, source: str, epoch: int, proofs: Iterable[Proof]) -> None:
        """Record the chain that a voter or a relay has shown along with a verified answer."""
        self._shown[source] = _Shown(epoch, {p.state.encoded: p for p in proofs if p.epoch.number <= epoch})
        self._add(self._agreed(self._witnesses))
        known = {proof.state.encoded for proof in self.chain}
        # A chain stays incomplete if the cluster has been sealed, or if no replica has kept its beginning.
        exhausted = sum(shown.epoch >= epoch and shown.proofs.keys() <= known for shown in self._shown.values())
        if exhausted >= (self._relays or quorum(len(self._members.voters))):
            self.settled = max(self.settled, epoch)

    def encode(self, epoch: int, abridged: bool) -> str:
        """Return the chain up to an epoch, in base64. A receipt needs only the changes of keys and voters."""
        if (epoch, abridged) not in self._encoded:
            # If too few endpoints can be reached, their word is better than no chain at all.
            unconfirmed = self._agreed(len(self._shown)) if len(self._shown) < self._witnesses else []
            chain = [p for p in merge(self.chain, unconfirmed) if p.epoch.number <= epoch]
            chain = [p for p in chain if not abridged or self._members.changes_voters(p)]
            self._encoded[epoch, abridged] = to_base64(encode_chain(chain)) if chain else ""
        return self._encoded[epoch, abridged]

    @property
    def _witnesses(self) -> int:
        return self._relays // 2 + 1 if self._relays else max_faulty(len(self._members.voters)) + 1

    def _agreed(self, needed: int) -> list[Proof]:
        """Return the new proofs that enough sources have shown."""
        known, agreed = {proof.epoch.number for proof in self.chain}, []
        for shown in self._shown.values():
            for state, proof in shown.proofs.items():
                witnesses = sum(state in other.proofs for other in self._shown.values())
                if proof.epoch.number not in known and witnesses >= needed and self._members.is_consistent(proof):
                    known.add(proof.epoch.number)
                    agreed.append(proof)
        return agreed

    def _add(self, proofs: Iterable[Proof]) -> None:
        self.chain = merge(self.chain, proofs)
        self._encoded.clear()
        if self.chain and is_complete(self.chain):
            self.settled = max(self.settled, self.chain[-1].epoch.number)
