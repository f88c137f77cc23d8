"""Obtains the receipt for a request."""

from ._cluster import Cluster
from ._encoding import to_base64
from ._errors import NumberTakenError, PbftError, RefusedError
from ._failover import Attempt
from ._key import OPERATION, SignedRequest
from ._receipt import Receipt
from ._transport import Cancellation, Endpoint


def is_lost_number(error: object) -> bool:
    """Report whether an error claims that a request's number is closed or used."""
    return isinstance(error, RefusedError) and error.code in ("OUT_OF_RANGE", "ALREADY_EXISTS")


def deliver(cluster: Cluster, request: SignedRequest, deadline: float) -> Receipt:
    """Send a request until there is a receipt for its number."""
    client, number = request["client"], request["number"]

    def is_ours(receipt: Receipt) -> bool:
        return receipt.kind == OPERATION and to_base64(receipt.op) == request["op"]

    def attempt(endpoint: Endpoint, cancellation: Cancellation) -> Receipt:
        try:
            return cluster.submit_at(endpoint, request, cancellation)
        except RefusedError as error:
            if not is_lost_number(error):
                raise
            earlier = cluster.receipt_at(endpoint, client, number, cancellation)
            # Receipts do not name the session, so this one may be for another program's identical operation.
            if error.code == "ALREADY_EXISTS" and request["session"] and is_ours(earlier):
                raise
            return earlier

    receipt = fullest_receipt(cluster, deadline, attempt)
    if not is_ours(receipt):
        raise NumberTakenError(f"{client} has used the number {number} for another operation")
    return receipt


def fullest_receipt(cluster: Cluster, deadline: float, attempt: Attempt[Receipt]) -> Receipt:
    """Anybody can replace the result in a receipt with its digest, so return such a receipt only as a last resort."""
    last_resort: Receipt | None = None

    def insist(endpoint: Endpoint, cancellation: Cancellation) -> Receipt:
        nonlocal last_resort
        cluster.reconfirm_at(endpoint, cancellation)
        receipt = attempt(endpoint, cancellation)
        if receipt.result is None:
            last_resort = receipt
            raise RefusedError("DATA_LOSS", "the receipt lacks the result")
        return receipt

    try:
        return cluster.call(deadline, insist)
    except PbftError:
        if last_resort is None:
            raise
        return last_resort
