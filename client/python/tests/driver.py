"""Lets the scenarios in client/typescript/test drive a Python client, with a line of JSON per call and result."""

import itertools
import json
import sys
import threading
from dataclasses import asdict
from typing import Any

from pbft_client import Client, Config, Lock, Synced, verify_answer, verify_receipt

locks: dict[str, Lock] = {}


def plain(result: Any) -> dict[str, Any]:
    return {**asdict(result), "text": getattr(result, "text", None)}


def mirror(client: Client, prefix: str, options: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the items up to the first Synced that has reached a batch."""
    items = []
    for item in client.mirror(prefix, options.get("from")):
        fields = {name: value.decode() if isinstance(value, bytes) else value for name, value in vars(item).items()}
        items.append({"type": type(item).__name__.lower(), **fields})
        if isinstance(item, Synced) and item.batch >= options.get("until", 0):
            break
    return items


def step_of(fields: dict[str, Any]) -> Any:
    """Translate a step from TypeScript, which sends a large amount as text."""
    if "ttlSeconds" in fields:
        fields["ttl_seconds"] = fields.pop("ttlSeconds")
    if isinstance(fields.get("amount"), str):
        fields["amount"] = int(fields["amount"])
    return fields


def describe(error: BaseException) -> dict[str, Any]:
    cause = describe(error.__cause__) if error.__cause__ else None
    return {"name": type(error).__name__, "message": str(error), "cause": cause, **vars(error)}


def execute(client: Client, method: str, argument: Any, options: dict[str, Any]) -> object:
    options.pop("signal", None)
    if "timeout" in options:
        options["timeout"] /= 1000
    if "signAgain" in options:
        options["sign_again"] = options.pop("signAgain")
    if "idempotencyKey" in options:
        options["idempotency_key"] = options.pop("idempotencyKey")
    match method:
        case "sign" | "delete" | "list":
            return getattr(client, method)(argument, **options)
        case "get":
            return None if (value := client.get(argument)) is None else value.decode()
        case "put":
            return plain(client.put(*argument, ttl_seconds=options.get("ttlSeconds")))
        case "atomic":
            result = client.atomic([step_of(step) for step in argument], **options)
            values = [None if value is None else value.decode() for value in result.values]
            return {"values": values, "op": result.outcome.op.decode()}
        case "add":
            return str(client.add(*argument, **step_of(options)))
        case "page":
            page = client.page(argument, **options)
            return {"keys": page.keys, "values": [value.decode() for value in page.values], "more": page.more}
        case "lock":
            lock = client.lock(argument, **step_of(options))
            locks[lock.token] = lock
            return {"fence": lock.fence, "token": lock.token}
        case "release":
            return locks[argument].release()
        case "cas":
            return client.cas(*argument, **options)
        case "position":
            return client.position()
        case "keys":
            return [replica and replica.key for replica in client.config.replicas]
        case "verify":
            return plain(verify_receipt(Config.load(options["config"]), argument))
        case "verifyAnswer":
            return plain(verify_answer(options["config"], argument))
        case "mirror":
            return mirror(client, argument, options)
        case "events" | "log":
            items = getattr(client, method)(options.pop("from"), **options)
            return [plain(item) for item in itertools.islice(items, argument)]
    return plain(getattr(client, method)(argument, **options))


def main() -> None:
    options = json.loads(sys.argv[1])
    names = {"groupWrites": "group_writes", "service": "service"}
    chosen = {own: options[name] for name, own in names.items() if name in options}  # The others keep their defaults.
    client = Client(
        options["config"],
        options.get("key"),
        client_id=options.get("clientId"),
        urls=options.get("urls", ()),
        timeout=options["timeout"] / 1000,
        **chosen,
    )
    output = threading.Lock()

    def answer(serial: int, *call: Any) -> None:
        try:
            reply = [serial, None, execute(client, *call)]
        except Exception as error:
            reply = [serial, describe(error), None]
        with output:
            print(json.dumps(reply, default=str), flush=True)

    with client:
        for line in sys.stdin:
            threading.Thread(target=answer, args=json.loads(line)).start()


if __name__ == "__main__":
    main()
