"""A web application for gunicorn that submits the body of each request, and responds with the receipt."""

import os
from wsgiref.types import StartResponse, WSGIEnvironment

from pbft_client import Client, NumberTakenError, Receipt, SignedRequest, UnknownOutcomeError

# With --preload, every worker inherits a client that has connections and numbers already.
client = Client("pbft.yaml", "shop.pem")
client.submit("open shop/till")


def submit(op: bytes) -> Receipt:
    """Execute an operation exactly once without an idempotency key, as docs/reference/requests.md describes."""
    request: SignedRequest | None = None
    while True:
        try:
            return client.send(request) if request else client.submit(op)
        except UnknownOutcomeError as error:
            if request and not error.retryable:  # Only the errors of send can be retryable here.
                raise
            request = error.request
        except NumberTakenError:
            request = None


def application(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    done = submit(environ["wsgi.input"].read())
    proof = client.receipt(done.number, client_id=done.client).proof.encode()
    start_response("200 OK", [("Content-Length", str(len(proof))), ("Worker", str(os.getpid()))])
    return [proof]
