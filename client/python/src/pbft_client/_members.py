"""Decides whom to trust, by the rules of docs/internals/epochs.md section 12.2."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property

from ._config import MAX_REPLICAS, Config, Replica
from ._crypto import digest, raw_key, tagged, verify
from ._encoding import Reader, u32
from ._errors import VerificationError, check
from ._message import Message
from ._proof import Epoch, Proof, Settings, check_digests, merge, parse_proof, peek, replicas_of, split_chain


def max_faulty(n: int) -> int:
    """Return f, the number of faulty replicas that n voters tolerate."""
    return (n - 1) // 3


def quorum(n: int) -> int:
    return (n + max_faulty(n)) // 2 + 1


@dataclass(frozen=True)
class Members:
    """The replicas that a client trusts, as of an epoch."""

    cluster: bytes
    epoch: int
    replicas: tuple[Replica | None, ...]
    chain: tuple[Proof, ...] = ()  # The proofs that lead here from the configuration.

    @classmethod
    def of(cls, config: Config) -> Members:
        return cls(bytes.fromhex(config.cluster_id), config.epoch, config.replicas)

    @cached_property
    def keys(self) -> dict[int, str]:
        """The keys by index, including those of replicas without a vote."""
        return {i: replica.key for i, replica in enumerate(self.replicas) if replica}

    @cached_property
    def voters(self) -> dict[int, str]:
        """The voters' keys by index."""
        return {i: replica.key for i, replica in enumerate(self.replicas) if replica and replica.votes}

    @cached_property
    def voters_digest(self) -> bytes:
        """The digest of the voters' indexes and keys, which every answer signs."""
        return digest("voters", self.cluster, *(u32(i) + raw_key(key) for i, key in self.voters.items()))

    def follow(self, proofs: Iterable[bytes], epoch: int) -> Members:
        """Follow some proofs of a chain towards an epoch. Raise an error if one is forged."""
        reached = self
        for encoded in proofs:
            number, _ = peek(encoded)
            if reached.epoch < number <= epoch:
                reached = reached._next(parse_proof(encoded))
        return reached

    def follow_saved(self, document: Message) -> Members:
        """Like `follow`, but skip an invalid proof, as `pbft verify` does. The signers may be known without it."""
        reached, epoch = self, document.uint("epoch")
        for encoded in split_chain(Reader(document.binary("chain"))):
            with suppress(VerificationError):
                proof = parse_proof(encoded)
                if reached.epoch < proof.epoch.number <= epoch:
                    reached = reached._next(proof)
        return reached

    def is_consistent(self, proof: Proof) -> bool:
        """Report whether a proof is signed by the voters that it names itself, which does not make it genuine."""
        try:
            check_digests(self.cluster, proof)
            self._during(proof.epoch)
            self._during(proof.before, proof.original)._check_votes(proof)
        except VerificationError:
            return False
        return True

    def changes_voters(self, proof: Proof) -> bool:
        """Report whether a verified proof changes any key or vote."""
        if not proof.epoch.settings:
            return False
        before, after = self._during(proof.before, proof.original), self._during(proof.epoch)
        return (before.keys, before.voters) != (after.keys, after.voters)

    def outdates(self, file: Config) -> str:
        """Return why a client that starts from a file might not find these members, or the empty string."""
        listed = {i: replica for i, replica in enumerate(file.replicas[: len(self.replicas)]) if replica}
        if retired := [i for i, replica in listed.items() if replica.key != self.keys.get(i)]:
            return f"it lists the retired {'key' if len(retired) == 1 else 'keys'} of {_name_replicas(retired)}"

        moved = [i for i, replica in listed.items() if self._has_left(i, replica)]
        if len(listed) - len(moved) < quorum(len(listed)):
            return f"it has old addresses for {_name_replicas(moved)}"
        return ""

    def _has_left(self, index: int, listed: Replica) -> bool:
        """Report whether a replica has moved from an address. One that the cluster never had may be a tunnel."""

        def lists(settings: Settings | None) -> bool:
            address = [(settings or {}).get(f"nodes[{index}].{name}") for name in ("host", "port")]
            return address == [listed.host, str(listed.port)]

        now = self.replicas[index]
        if now and (now.host, now.port) == (listed.host, listed.port):
            return False
        return any(lists(proof.original) or (proof.before and lists(proof.before.settings)) for proof in self.chain)

    def signatures(self, document: Message, needed: int, signed: Callable[[Message], bytes]) -> dict[int, Message]:
        """Return the valid signatures of a document by replica. Raise an error if too few are from voters."""
        listed = document.messages("signatures")
        check(len(listed) <= MAX_REPLICAS, f"there are {len(listed)} signatures, but at most {MAX_REPLICAS} replicas")
        keys, valid = self.keys, {}
        for signature in listed:
            index = signature.uint("replica")
            if index in keys and verify(keys[index], signed(signature), signature.binary("signature")):
                valid[index] = signature
        count = len(valid.keys() & self.voters.keys())
        check(count >= needed, f"it has valid signatures from {count} known voters, but needs {needed}")
        return dict(sorted(valid.items()))

    def _next(self, proof: Proof) -> Members:
        """Return the members after a proof, or these members if the proof does not start from them."""
        check_digests(self.cluster, proof)
        before, after = self._during(proof.before, proof.original), self._during(proof.epoch)

        # A file may list a replica that has no vote yet, so its quorum is that of a cluster with one replica fewer.
        size = len(self.keys)
        needed = quorum(len(self.voters) if self.chain else min(size, max(size - 1, 4)))
        known = dict((self.voters if self.chain else self.keys).items() & before.keys.items())
        # Signatures alone are not enough, because an old proof could lead a new file back to retired keys.
        if sum(vote.replica in known for vote in proof.votes) < needed or self.keys not in (before.keys, after.keys):
            return self

        before._check_votes(proof)
        chain = self.chain[:-1] + merge(self.chain[-1:], [proof])  # Only the last proof can become redundant.
        return replace(after, epoch=proof.epoch.number, chain=chain)

    def _check_votes(self, proof: Proof) -> None:
        voters, previous = self.voters, -1
        check(len(proof.votes) >= quorum(len(voters)), "a proof has too few votes")
        for vote in proof.votes:
            check(vote.replica > previous and vote.replica in voters, "a proof has a repeated or unknown voter")
            incarnation = proof.before.incarnations[vote.replica] if proof.before else 1
            check(vote.incarnation == incarnation, "a vote has the wrong incarnation")
            signed = tagged("ckpt", self.cluster, vote.signed)
            check(verify(voters[vote.replica], signed, vote.signature), "a vote is forged")
            previous = vote.replica

    def _during(self, epoch: Epoch | None, original: Settings | None = None) -> Members:
        settings = epoch.settings if epoch and epoch.settings else original
        listed = replicas_of(settings) if settings else self.replicas
        incarnations = epoch.incarnations if epoch else [1] * len(listed)
        check(len(incarnations) == len(listed), "an epoch has the wrong number of replicas")
        replicas = (replace(replica, votes=n > 0) if replica else None for replica, n in zip(listed, incarnations))
        return replace(self, replicas=tuple(replicas))


def _name_replicas(indexes: list[int]) -> str:
    """Return a phrase such as "replica 1" or "replicas 0, 1 and 3"."""
    *others, last = map(str, indexes)
    return f"replicas {', '.join(others)} and {last}" if others else f"replica {last}"
