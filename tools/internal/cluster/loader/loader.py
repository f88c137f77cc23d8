"""Runs the Python library for the tools. ../loader.go describes the arguments, the input and the output."""

import json
import math
import sys
import threading
from collections.abc import Iterator
from typing import Any

from pbft_client import (
    Client,
    Delete,
    Gap,
    NumberTakenError,
    OtherHistoryError,
    PbftError,
    Put,
    Receipt,
    Reset,
    SignedRequest,
    Synced,
    UnknownOutcomeError,
)

Fields = dict[str, Any]

output = threading.Lock()


def reply(message: Fields) -> None:
    with output:
        print(json.dumps(message), flush=True)


def send(client: Client, request: SignedRequest, timeout: float) -> Receipt:
    try:
        return client.send(request, timeout=timeout)
    except UnknownOutcomeError as error:
        if error.retryable:
            raise
        # The request is still open, but the key that signed it has been replaced.
        return client.send(request, sign_again=True, timeout=timeout)


def write(client: Client, op: Fields, timeout: float) -> Fields:
    if op["Stored"]:
        receipt = send(client, json.loads(op["Stored"]), timeout)
    else:
        number = op["Number"] or None
        receipt = client.submit(op["Op"], number=number, idempotency_key=op["Key"] or None, timeout=timeout)

    return {
        "Known": True,
        "Gone": receipt.result is None,
        "Result": receipt.text,
        "Number": receipt.number,
        "Batch": receipt.batch,
        "Repeated": receipt.repeated,
    }


def log(client: Client, start: str) -> Iterator[Fields]:
    for item in client.log(start or "1.0"):
        place = {"position": item.position, "resume": item.resume}
        if isinstance(item, Gap):
            yield {"type": "gap", **place}
        else:
            outcome: Fields = {"no_result": True} if item.result is None else {"result": item.result.decode()}
            yield {"type": "entry", "client": item.client, "op": item.op.decode(), **place, **outcome}


def mirror(client: Client, prefix: str, mark: str) -> Iterator[Fields]:
    for item in client.mirror(prefix, mark or None):
        match item:
            case Reset():
                yield {"type": "reset", "reason": item.reason}
            case Put():
                yield {"type": "put", "key": item.key.decode(), "value": item.value.decode()}
            case Delete():
                yield {"type": "delete", "key": item.key.decode()}
            case Synced():
                yield {"type": "synced", "batch": item.batch, "mark": item.mark}


def follow(op: Fields, items: Iterator[Fields]) -> Fields:
    for item in items:
        reply({"ID": op["ID"], "Item": item})
    raise RuntimeError("the items have ended without an error")


def carry_out(client: Client, op: Fields) -> Fields:
    timeout = op["Timeout"] / 1e9 or math.inf
    match op["Action"]:
        case "" if op["Read"]:
            return {"Known": True, "Result": client.read(op["Op"], timeout=timeout).text}
        case "":
            return write(client, op, timeout)
        case "prepare":
            return {"Stored": json.dumps(client.sign(op["Op"], timeout=timeout))}
        case "position":
            return {"Known": True, "Result": client.position(timeout=timeout)}
        case "log":
            return follow(op, log(client, op["From"]))
        case "mirror":
            return follow(op, mirror(client, op["Op"], op["From"]))
    raise ValueError(f"there is no action {op['Action']}")


def failure(op: Fields, error: Exception) -> Fields:
    outcome: Fields = {
        "Error": f"{type(error).__name__}: {error}",
        "Failed": not (isinstance(error, PbftError) and error.retryable),
        "Unsent": not isinstance(error, UnknownOutcomeError),
        "Never": isinstance(error, NumberTakenError),
        "OtherHistory": isinstance(error, OtherHistoryError),
    }
    if isinstance(error, UnknownOutcomeError) and not op["Key"]:
        outcome["Number"] = error.request["number"]
        outcome["Stored"] = json.dumps(error.request)
    return outcome


def answer(client: Client, op: Fields) -> None:
    try:
        outcome = carry_out(client, op)
    except Exception as error:
        outcome = failure(op, error)
    reply({"ID": op["ID"], **outcome})


def main(file: str, key_file: str) -> None:
    clients: dict[tuple[int, str], Client] = {}
    for line in sys.stdin:
        op = json.loads(line)
        name = (op["Connection"], op["Client"])
        if name not in clients:
            # Released libraries may lack these options.
            wanted = {"group_writes": op["Group"], "service": op["Service"]}
            options: Fields = {option: True for option, is_wanted in wanted.items() if is_wanted}
            clients[name] = Client(file, key_file, client_id=op["Client"], **options)
        threading.Thread(target=answer, args=(clients[name], op), daemon=True).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
