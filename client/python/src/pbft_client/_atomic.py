"""The atomic operation of the kv application, as docs/kv.md defines it."""

import json
import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, NotRequired, TypedDict

from ._encoding import to_base64, to_bytes
from ._errors import ConditionError, ConfigError, RefusedError, UnknownOutcomeError
from ._kv import decode_data, decode_key, encode_json, encode_key, json_result
from ._results import Answer, Receipt, SignedRequest

MAX_ITEMS = 100
_MAX_TTL = 3_153_600_000
_INT64 = range(-(1 << 63), 1 << 63)


class Condition(TypedDict):
    """A condition of `Client.atomic`. It has either `value` or `exists`."""

    key: str | bytes
    value: NotRequired[str | bytes]
    exists: NotRequired[bool]


class Step(TypedDict):
    """A step of `Client.atomic`. A put needs `value`, and an add needs `amount`."""

    op: Literal["put", "delete", "get", "add"]
    key: str | bytes
    value: NotRequired[str | bytes]
    ttl_seconds: NotRequired[float]
    """The time after which the key expires. For an add, it applies only if that creates the key."""
    amount: NotRequired[int]
    min: NotRequired[int]
    """For an add, the lowest sum at which the operation may succeed."""
    from_floor: NotRequired[bool]
    """For an add, whether to raise a lower value to the floor that the last restore has set first."""


@dataclass(frozen=True)
class AtomicResult:
    """The result of an atomic operation that has succeeded."""

    values: tuple[bytes | None, ...]
    """For each step, the value of a get or the sum of an add, and otherwise None. An absent key also gives None.

    The tuple is empty if a late repeat has found the values gone.
    """
    outcome: Receipt | Answer = field(repr=False)
    """The receipt, or the answer if the operation was a read."""


# These are the required and the optional fields of each step.
_FORMS = {
    "put": ({"op", "key", "value"}, {"ttl_seconds"}),
    "delete": ({"op", "key"}, set[str]()),
    "get": ({"op", "key"}, set[str]()),
    "add": ({"op", "key", "amount"}, {"min", "ttl_seconds", "from_floor"}),
}


def encode_seconds(value: object) -> str:
    if not isinstance(value, int | float) or isinstance(value, bool) or not 0 < value <= _MAX_TTL:
        raise ConfigError(f"ttl_seconds must be a number above 0 and up to {_MAX_TTL}, got {value!r}")
    seconds, micros = divmod(math.ceil(round(value * 1e9) / 1000) or 1, 1_000_000)
    return f"{seconds}.{micros:06}".rstrip("0").removesuffix(".")


def _encode_field(name: str, value: Any) -> str:
    match name:
        case "key":
            return encode_json(encode_key(value))
        case "value":
            return encode_json(to_bytes(value))
        case "ttl_seconds":
            return encode_seconds(value)
        case "amount" | "min":
            if not isinstance(value, int) or isinstance(value, bool) or int(value) not in _INT64:
                raise ConfigError(f"{name} must be an int of at most 64 bits, got {value!r}")
        case "exists" | "from_floor":
            if not isinstance(value, bool):
                raise ConfigError(f"{name} must be True or False, got {value!r}")
    return encode_json(value)


def _encode_object(fields: Mapping[str, object]) -> str:
    """Sort the fields, as POST /request does. An idempotency key belongs to these bytes, so they must never change."""
    names = [name for name in sorted(fields) if name != "from_floor" or fields[name] is not False]
    return "{" + ",".join(f'"{name}":{_encode_field(name, fields[name])}' for name in names) + "}"


def _check_fields(kind: str, item: Mapping[str, object]) -> None:
    """Refuse a misspelt field, since leaving it out could remove a safeguard."""
    if not isinstance(item, Mapping):
        raise ConfigError(f"it must be a dict, got a value of type {type(item).__name__}")

    if kind == "conditions":
        if set(item) not in ({"key", "value"}, {"key", "exists"}):
            raise ConfigError(f'a condition needs a "key", and either "value" or "exists", got {list(item)}')
        return

    verb = str(item.get("op"))
    if verb not in _FORMS:
        raise ConfigError(f'"op" must be put, delete, get or add, got {verb!r}')
    required, optional = _FORMS[verb]
    if not required <= set(item) <= required | optional:
        also = f", and may have {sorted(optional)}" if optional else ""
        raise ConfigError(f"{verb} needs the fields {sorted(required)}{also}; got {list(item)}")


def _encode_list(kind: str, items: Sequence[Mapping[str, object]] | None) -> list[str]:
    """Return the field for a list, unless that is empty."""
    if items is None:
        return []
    if not isinstance(items, list | tuple):
        raise ConfigError(f"the {kind} must be a list, got a value of type {type(items).__name__}")
    if len(items) > MAX_ITEMS:
        raise ConfigError(f"there are {len(items)} {kind}, but the limit is {MAX_ITEMS}: split the operation")

    encoded = []
    for index, item in enumerate(items):
        try:
            _check_fields(kind, item)
            encoded.append(_encode_object(item))
        except ConfigError as error:
            raise ConfigError(f"{kind}[{index}]: {error}") from None
    return [f'"{kind}":[{",".join(encoded)}]'] if encoded else []


def atomic_command(steps: Sequence[Step], conditions: Sequence[Condition]) -> bytes:
    fields = [*_encode_list("conditions", conditions), '"op":"atomic"', *_encode_list("steps", steps)]
    if len(fields) == 1:
        raise ConfigError("an atomic operation needs at least one step or condition")
    return ("{" + ",".join(fields) + "}").encode()


def expiring_put(key: bytes, value: bytes, ttl_seconds: float) -> bytes:
    return _encode_object({"op": "put", "key": key, "value": value, "ttl_seconds": ttl_seconds}).encode()


def add_command(key: str | bytes, amount: int, least: int | None, ttl_seconds: float | None, from_floor: bool) -> bytes:
    optional = {name: value for name, value in [("min", least), ("ttl_seconds", ttl_seconds)] if value is not None}
    return _encode_object({"op": "add", "key": key, "amount": amount, "from_floor": from_floor, **optional}).encode()


def add_result(receipt: Receipt) -> int:
    """Return the sum of an add that has succeeded, and otherwise raise an error."""
    result = json_result(receipt)
    if result["status"] != "OK":
        raise _unmet(receipt, None, 0)

    if "value" not in result:  # A late repeat has found only the beginning of a long sum.
        op = to_base64(receipt.op)
        request = SignedRequest(client=receipt.client, number=receipt.number, session=0, op=op, signature="")
        cause = RefusedError("DATA_LOSS", "the add has succeeded, but its sum is no longer kept")
        raise UnknownOutcomeError(request, cause, executed=True) from cause
    return int(result["value"])


def _unmet(outcome: Receipt | Answer, condition: int | None, step: int | None) -> ConditionError:
    op = json.loads(outcome.op)
    cause = op["conditions"][condition] if step is None else op.get("steps", [op])[step]
    return ConditionError(outcome, condition, step, decode_key(decode_data(cause["key"])))


def atomic_result(outcome: Receipt | Answer) -> AtomicResult:
    """Return the result of an operation that has succeeded, and otherwise raise an error."""
    result = json_result(outcome)
    if result["status"] != "OK":
        raise _unmet(outcome, result.get("condition"), result.get("step"))

    values = tuple(None if value is None else decode_data(value) for value in result.get("values", ()))
    return AtomicResult(values, outcome)
