"""Submits one operation to the register. Usage: service.py IDEMPOTENCY_KEY FIELD=VALUE..."""

import json
import sys

from pbft_client import ApplicationError, Client, PbftError


def record(client: Client, idempotency_key: str, request: dict[str, str]) -> None:
    written = client.submit(json.dumps(request, sort_keys=True), idempotency_key=idempotency_key)
    print("recorded earlier" if written.repeated else "recorded")

    if entry := client.get("shipment/" + request["id"]):
        print("the holder is", json.loads(entry)["holder"])


try:
    with Client("pbft.yaml", "erp.pem") as client:
        record(client, sys.argv[1], dict(field.split("=", 1) for field in sys.argv[2:]))
except ApplicationError as error:
    sys.exit(f"refused: {error.outcome.text}")
except PbftError as error:
    sys.exit(f"{'try again' if error.retryable else 'failed'}: {error}")
