"""Receipts, as docs/receipts.md defines them."""

import json
from dataclasses import dataclass, field

from ._config import Config
from ._crypto import digest, tagged
from ._encoding import sized, to_base64, u8, u64
from ._errors import check
from ._members import Members, max_faulty
from ._message import Message
from ._proof import encode_chain

_KINDS = [f"REQUEST_KIND_{name}" for name in ("UNSPECIFIED", "OPERATION", "READ", "CONFIG", "REJOIN")]
_STATUS_OK = 1


@dataclass(frozen=True)
class Receipt:
    """The verified statement of f+1 voters that a request was executed."""

    client: str
    number: int
    kind: int
    """1 for an operation of the application, and 3 for an administrator's request."""
    op: bytes
    result: bytes | None
    """The result, unless the receipt has only its digest."""
    batch: int
    """The batch that executed the request."""
    epoch: int
    signers: tuple[int, ...]
    proof: str = field(repr=False)
    """The receipt as JSON, for `verify_receipt` and `pbft verify`."""

    @property
    def text(self) -> str | None:
        """The result, decoded as UTF-8."""
        return None if self.result is None else self.result.decode(errors="replace")


def verify_receipt(config: Config, text: str | bytes) -> Receipt:
    """Check a receipt in JSON without the cluster. Raise a VerificationError unless it is valid."""
    document = Message.parse(text)
    return check_receipt(Members.of(config).follow(document), document)


def check_receipt(members: Members, document: Message) -> Receipt:
    """Check a receipt whose chain has been followed."""
    cluster = members.cluster
    check(document.binary("cluster_id") == cluster, "the receipt belongs to another cluster")
    client, number, op = document.string("client"), document.uint("number"), document.binary("op")
    epoch, batch, kind = document.uint("epoch"), document.uint("n"), document.choice("kind", _KINDS)
    result = None if document.has("tombstone") else document.binary("result")
    if result is None:
        hashed = document.message("tombstone").binary("digest")
        check(len(hashed) == 32 and not document.string("result"), "a receipt needs either a result or its digest")
    else:
        hashed = digest("value", cluster, result)

    request = sized(client) + u64(number) + u64(batch) + digest("request", cluster, u8(kind), op)
    signed = tagged("reply", cluster, u64(epoch), request, u8(_STATUS_OK), hashed)
    # Replicas without a vote count towards f, so forgers cannot lower it by ending the chain before one got its vote.
    valid = members.signatures(document, max_faulty(len(members.keys)) + 1, lambda _: signed)

    # The proof is rebuilt from what was verified, so that a relay cannot spoil it with additions.
    proof = dict(cluster_id=cluster, epoch=epoch, client=client, number=number, kind=_KINDS[kind], op=op, n=batch)
    if result is None:
        proof["tombstone"] = {"digest": hashed}
    else:
        proof["result"] = result
    proof["signatures"] = [{"replica": i, "signature": s.binary("signature")} for i, s in valid.items()]
    proof["chain"] = encode_chain(members.chain)
    return Receipt(client, number, kind, op, result, batch, epoch, tuple(valid), json.dumps(proof, default=to_base64))
