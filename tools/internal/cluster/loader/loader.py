"""Runs the Python library for the tools. ../loader.go describes the arguments, the input and the output."""

import base64
import json
import math
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

import pbft_client  # The loader also runs the latest release's library, which lacks some names.
from pbft_client import (
    Answer,
    ApplicationError,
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
    VerificationError,
    verify_answer,
    verify_receipt,
)

Fields = dict[str, Any]

output = threading.Lock()
releases: dict[str, Callable[..., bool]] = {}  # The function that releases each lock, by its token.


def reply(message: Fields) -> None:
    with output:
        print(json.dumps(message), flush=True)


def send(client: Client, request: SignedRequest, options: Fields) -> Receipt:
    try:
        return client.send(request, **options)
    except UnknownOutcomeError as error:
        if error.retryable:
            raise
        # The request is still open, but the key that signed it has been replaced.
        return client.send(request, sign_again=True, **options)


def call(client: Client, op: Fields, timeout: float) -> Receipt | Answer:
    options: Fields = {"timeout": timeout} if op.get("Defaults") else {"timeout": timeout, "check": False}
    if op["Read"]:
        return client.read(op["Op"], **options)
    if op["Stored"]:
        return send(client, json.loads(op["Stored"]), options)
    return client.submit(op["Op"], number=op["Number"] or None, idempotency_key=op["Key"] or None, **options)


def write_or_read(client: Client, op: Fields, timeout: float) -> Fields:
    try:
        outcome, refused = call(client, op, timeout), False
    except ApplicationError as error:
        outcome, refused = error.outcome, True

    fields: Fields = {"Known": True, "Refused": refused, "Gone": outcome.result is None, "Result": outcome.text}
    if isinstance(outcome, Receipt):
        fields.update(Number=outcome.number, Batch=outcome.batch, Repeated=outcome.repeated)
    return fields


def log(client: Client, start: str) -> Iterator[Fields]:
    for item in client.log(start or "1.0"):
        place = {"position": item.position, "resume": item.resume}
        if isinstance(item, Gap):
            yield {"type": "gap", **place}
        else:
            result = (item.result or b"").decode()
            yield {"type": "entry", "client": item.client, "op": item.op.decode(), "result": result, **place}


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


def verify(client: Client, text: str) -> Fields:
    """Return the verdict on a saved proof, under the names that `pbft verify --json` uses."""

    def verdict(op: bytes | None, result: bytes | None, **others: object) -> Fields:
        op64, result64 = (base64.b64encode(data or b"").decode() for data in (op, result))
        return {"valid": True, "operation_base64": op64, "result_base64": result64, **others}

    with suppress(VerificationError):
        r = verify_receipt(client.config, text)
        return verdict(r.op, r.result, epoch=r.epoch, signers=r.signers, client=r.client, number=r.number, n=r.batch)
    with suppress(VerificationError):
        a = verify_answer(client.config, text)
        subject = a.subject.removeprefix("SUBJECT_").lower()
        return verdict(a.op, a.result, epoch=a.epoch, signers=a.signers, subject=subject)
    return {"valid": False}


def history(client: Client, key: str, timeout: float) -> Iterator[str]:
    for item in client.history(key, timeout=timeout):
        if isinstance(item, pbft_client.Change):
            yield f"{item.client} {item.number} {item.text}"
        elif not isinstance(item, pbft_client.Progress):
            yield type(item).__name__.lower()


def for_liar(client: Client, op: Fields, timeout: float) -> Fields:
    """Carry out an action that only client/internal/liar uses."""
    match op["Action"]:
        case "add":
            total = client.add(op["Op"], op["Number"], idempotency_key=op["Key"] or None, timeout=timeout)
            return {"Result": str(total)}
        case "get":
            return {"Result": (client.get(op["Op"], timeout=timeout) or b"").decode()}
        case "page":
            page = client.page(op["Op"], limit=op["Number"], values=True, timeout=timeout)
            return {"Result": b" ".join(page.values + (b"more",) * page.more).decode()}
        case "list":
            return {"Result": " ".join(client.list(op["Op"], timeout=timeout))}
        case "check":
            return {"Result": client.submit(op["Op"], check=True, timeout=timeout).text}
        case "history":
            return {"Result": "\n".join(history(client, op["Op"], timeout))}
        case "lock":
            lock = client.lock(op["Op"], ttl_seconds=op["Number"], timeout=timeout)
            releases[lock.token] = lock.release
            return {"Result": lock.token, "Number": lock.fence}
        case "unlock":
            return {} if releases.pop(op["Op"])(timeout=timeout) else {"Error": "the lock was lost"}
        case "verify":
            return {"Result": json.dumps(verify(client, op["Op"]))}
    raise ValueError(f"there is no action {op['Action']}")


def carry_out(client: Client, op: Fields) -> Fields:
    timeout = op["Timeout"] / 1e9 or math.inf
    match op["Action"]:
        case "":
            return write_or_read(client, op, timeout)
        case "prepare":
            return {"Stored": json.dumps(client.sign(op["Op"], timeout=timeout))}
        case "position":
            return {"Known": True, "Result": client.position(timeout=timeout)}
        case "log":
            return follow(op, log(client, op["From"]))
        case "mirror":
            return follow(op, mirror(client, op["Op"], op["From"]))
    return for_liar(client, op, timeout)


def has_given_up(error: BaseException | None) -> bool:
    """Report whether a call has only run out of time. An unknown outcome need not be retryable even then."""
    if isinstance(error, UnknownOutcomeError):
        return error.retryable or has_given_up(error.__cause__)
    return isinstance(error, PbftError) and error.retryable


def failure(op: Fields, error: Exception) -> Fields:
    outcome: Fields = {
        "Error": f"{type(error).__name__}: {error}",
        "Failed": not has_given_up(error),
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
            options: Fields = {"group_writes": op["Group"], "service": op["Service"]}
            clients[name] = Client(file, key_file, client_id=op["Client"], **options)
        threading.Thread(target=answer, args=(clients[name], op), daemon=True).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
