"""Receipts, as docs/audit.md#receipts defines them."""

import os
from dataclasses import replace

from ._config import Config, as_config
from ._crypto import digest, tagged
from ._encoding import sized, to_base64, u8, u64
from ._errors import VerificationError, check, unverified
from ._members import Members, max_faulty
from ._message import Message, to_json
from ._proof import with_chain
from ._results import Receipt
from ._saved import is_answer, parse_saved

_KINDS = [f"REQUEST_KIND_{name}" for name in ("UNSPECIFIED", "OPERATION", "READ", "CONFIG", "REJOIN")]
_STATUS_OK = 1


def verify_receipt(config: Config | str | os.PathLike[str], text: str | bytes) -> Receipt:
    """Check a receipt in JSON without the cluster. Raise a VerificationError unless it is valid."""
    document = parse_saved(text)
    check(not is_answer(document), "this is an answer: use verify_answer")
    return check_saved_receipt(config, document)


def check_saved_receipt(config: Config | str | os.PathLike[str], document: Message) -> Receipt:
    """Follow the chain of a parsed receipt, and check it."""
    members = Members.of(as_config(config)).follow_saved(document)
    try:
        receipt = check_receipt(members, document)
    except VerificationError as error:
        raise unverified(error) from None
    return replace(receipt, proof=with_chain(receipt.proof, to_base64(document.binary("chain"))))


def check_receipt(members: Members, document: Message) -> Receipt:
    """Check a receipt whose chain has been followed. The proof in the result has no chain yet."""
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
    valid = members.signatures(document, max_faulty(len(members.voters)) + 1, lambda _: signed)
    # Replicas without a vote count towards f, so forgers cannot lower it by ending the chain before one got its vote.
    needed = max_faulty(len(members.keys)) + 1
    check(len(valid) >= needed, f"it has valid signatures from {len(valid)} known replicas, but needs {needed}")

    # The proof is rebuilt from what was verified, so that a relay cannot spoil it with additions.
    proof = dict(cluster_id=cluster, epoch=epoch, client=client, number=number, kind=_KINDS[kind], op=op, n=batch)
    if result is None:
        proof["tombstone"] = {"digest": hashed}
    else:
        proof["result"] = result
    proof["signatures"] = [{"replica": i, "signature": s.binary("signature")} for i, s in valid.items()]
    return Receipt(client, number, kind, op, result, batch, epoch, tuple(valid), to_json(proof))
