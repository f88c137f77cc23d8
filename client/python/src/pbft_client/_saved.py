"""Reads saved receipts and answers by the same rules as `pbft verify` (docs/internals/answers.md)."""

import json
import re
from collections.abc import Callable

from ._encoding import from_base64, to_base64, to_bytes
from ._errors import VerificationError, check
from ._message import Message

_MAX_SIZE = 96 << 20
_MAX_VALUES = 1 << 17  # Each value takes far more memory than its text.
_MAX_DEPTH = 32
_MAX_SIGNATURES = 64
_DATED = ("SUBJECT_DATED_RECEIPT", 13)
_NUMBER = re.compile(r"-?(?:0|[1-9][0-9]*)(?:\.([0-9]+))?(?:[eE]([-+]?[0-9]+))?")

# A field's type checks a value, given the field's name, and returns it in the form that a replica writes.
_Type = Callable[[str, object], object]


class _Numeral(str):
    """A JSON number, as it was written."""


def decode_text(data: str | bytes) -> str:
    """Return the text of a file in UTF-8 or UTF-16, without a byte-order mark. Invalid bytes become U+FFFD."""
    if isinstance(data, str):
        return data.removeprefix("\ufeff")
    if data[:2] in (b"\xff\xfe", b"\xfe\xff"):
        return data.decode("utf-16", "replace")
    even, odd = data[::2].count(0), data[1::2].count(0)
    if max(even, odd) > len(data) // 4:
        return data.decode("utf-16-le" if odd > even else "utf-16-be", "replace")
    return data.decode("utf-8-sig", "replace")


def _string(name: str, value: object) -> str:
    check(type(value) is str and not re.search("[\ud800-\udfff]", value), f"{name} must be a string of valid Unicode")
    return str(value)


def _bytes(name: str, value: object) -> str:
    text = re.sub("[\r\n]", "", _string(name, value))
    if "+" not in text and "/" not in text:
        text = text.replace("-", "+").replace("_", "/")
    if "=" not in text:
        text += "=" * (-len(text) % 4)
    check(to_base64(from_base64(text)) == text, f"{name} must be base64")
    return text


def _integer(low: int, limit: int) -> _Type:
    def read(name: str, value: object) -> int:
        if isinstance(value, str) and (match := _NUMBER.fullmatch(value)):
            fraction, exponent = match.groups("")
            if not (fraction or exponent) and len(value) <= 20 and low <= int(value) < limit:
                return int(value)
            # Programs that have only floating-point numbers write 1.0 or 1e3.
            if len(fraction.rstrip("0")) <= float(exponent or 0) and abs(float(value)) < 1 << 53:
                if low <= float(value) < limit:
                    return int(float(value))
        raise VerificationError(f"{name} must be a whole number from {low} to {limit - 1}")

    return read


def _enum(name: str, value: object) -> object:
    if isinstance(value, _Numeral) and re.fullmatch("[0-9]{1,3}", value):
        return int(value)
    check(not _string(name, value).isdigit(), f"{name} has an unknown value")
    return value


def _object(**types: _Type) -> _Type:
    camel_case = {re.sub("_(.)", lambda m: m[1].upper(), field): field for field in types}

    def read(name: str, value: object) -> dict[str, object]:
        if not isinstance(value, tuple):
            raise VerificationError(f"{name} must be a JSON object")
        fields: dict[str, object] = {}
        for key, item in value:
            field = camel_case.get(key, key)
            # A reader could take an additional field, or the other of two values, for something that was signed.
            check(field in types, f"{name} has the unknown field {key[:64]!r}")
            check(field not in fields, f"{field} is given twice")
            fields[field] = None if item is None else types[field](field, item)
        return fields

    return read


def _signatures(**types: _Type) -> _Type:
    signature = _object(replica=_U32, signature=_bytes, **types)

    def counts(fields: object) -> bool:
        return all(0 <= n < 1 << 53 for n in Message(fields).fields.values() if isinstance(n, int))

    def read(name: str, value: object) -> list[object]:
        if not isinstance(value, list) or len(value) > _MAX_SIGNATURES:
            raise VerificationError(f"{name} must be a list of at most {_MAX_SIGNATURES} items")
        return list(filter(counts, (signature("a signature", item) for item in value)))

    return read


_U32, _U64, _I64 = _integer(0, 1 << 32), _integer(0, 1 << 64), _integer(-1 << 63, 1 << 63)
_COMMON: dict[str, _Type] = dict(cluster_id=_bytes, epoch=_U64, op=_bytes, result=_bytes, chain=_bytes)
_RECEIPT = _object(
    **_COMMON,
    client=_string,
    number=_U64,
    kind=_enum,
    n=_U64,
    tombstone=_object(digest=_bytes, size=_U64),
    signatures=_signatures(),
)
_ANSWER = _object(
    **_COMMON,
    voters=_U32,
    voters_digest=_bytes,
    subject=_enum,
    nonce=_bytes,
    caller=_string,
    signatures=_signatures(n=_U64, time_us=_I64),
)


def _check_value(value: object, depth: int) -> None:
    """Refuse a value that is too deep, or that repeats a name, about which two readers could disagree."""
    check(depth <= _MAX_DEPTH, f"the file is nested more than {_MAX_DEPTH} deep")
    if isinstance(value, list):
        for item in value:
            _check_value(item, depth + 1)
    elif isinstance(value, tuple):
        seen = set()
        for written, item in value:
            name = re.sub(r"[\ud800-\udfff]", "\ufffd", written)  # Some readers replace lone surrogates.
            check(name not in seen, f"an object in the file has more than one field named {name[:64]!r}")
            seen.add(name)
            _check_value(item, depth + 1)


def _parse_json(data: str | bytes) -> object:
    check(len(data) <= _MAX_SIZE, f"the file exceeds the limit of {_MAX_SIZE} bytes")
    text = decode_text(data)
    check(sum(map(text.count, ",[{")) < _MAX_VALUES, f"the file has {_MAX_VALUES} values or more")

    try:
        # Objects become tuples of pairs, which keeps repeated names. int refuses NaN and Infinity.
        value = json.loads(text, object_pairs_hook=tuple, parse_int=_Numeral, parse_float=_Numeral, parse_constant=int)
    except (ValueError, RecursionError) as error:
        raise VerificationError(f"the file is not valid JSON, so it may have been damaged: {error}") from error

    _check_value(value, 1)
    return value


def _fields(value: object) -> dict[str, object]:
    return dict(value) if isinstance(value, tuple) else {}


def is_answer(document: Message) -> bool:
    """Report whether parse_saved has returned an answer, rather than a receipt."""
    return "nonce" in document.fields


def parse_saved(data: str | bytes) -> Message:
    """Return the receipt or the answer in a file, which may hold the whole response to a call, or notes beside it."""
    value = _parse_json(data if isinstance(data, str) else to_bytes(data))

    named = [item for name, item in _fields(value).items() if name.lower() in ("answer", "receipt")]
    proofs = [item for item in named if isinstance(item, tuple)]
    check(len(proofs) <= 1, "the file holds more than one receipt or answer: save each in a file of its own")
    proof = proofs[0] if proofs else value

    fields = _fields(proof)
    check("signatures" in fields, "the file holds no receipt or answer, on its own or under one of those two names")
    if "nonce" not in fields:
        return Message(_RECEIPT("the receipt", proof))

    answer = Message(_ANSWER("the answer", proof))
    check(answer.fields.get("subject") not in _DATED, 'it is a dated receipt, which only "pbft verify" reads')
    return answer
