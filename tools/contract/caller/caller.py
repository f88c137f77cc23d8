"""Makes one call with the Python library. The file ../libraries_test.go describes the arguments and the output."""

import json
import sys

from pbft_client import Client, NumberTakenError, Receipt, SignedRequest, UnknownOutcomeError


def send(client: Client, request: SignedRequest) -> Receipt:
    try:
        return client.send(request)
    except UnknownOutcomeError as error:
        if error.retryable:
            raise
        # The request is still open, but the key that signed it has been replaced.
        return client.send(request, sign_again=True)


def call(client: Client, action: str, op: str, stored: str) -> dict[str, str | None]:
    if action == "prepare":
        return {"verdict": "unknown", "request": json.dumps(client.sign(op))}
    if action == "read":
        return {"verdict": "executed", "result": client.read(op).text}

    try:
        receipt = send(client, json.loads(stored)) if stored else client.submit(op)
    except NumberTakenError:
        return {"verdict": "never"}
    except UnknownOutcomeError as error:
        if not error.retryable:
            raise
        return {"verdict": "unknown", "request": json.dumps(error.request), "message": str(error)}
    return {"verdict": "executed", "result": receipt.text}


def main(action: str, client_id: str, op: str, milliseconds: str, stored: str) -> None:
    with Client("pbft.yaml", "shop.pem", client_id=client_id, timeout=int(milliseconds) / 1000) as client:
        print(json.dumps(call(client, action, op, stored)))


if __name__ == "__main__":
    main(*sys.argv[1:])
