"""Typed access to JSON from an untrusted source."""

from __future__ import annotations

import json
import re
from typing import TypeVar

from ._encoding import from_base64, to_base64, to_bytes
from ._errors import VerificationError, check

# Each value takes far more memory than its text. This is plenty for the signatures of the largest cluster.
_MAX_VALUES = 4096
# One character beyond ASCII can make a whole string take four times its length. Only names and errors have any.
_MAX_WIDE_TEXT = 16384
_MAX_DIGITS = 20  # The time that it takes to convert an integer grows with the square of its length.

T = TypeVar("T")

to_json = json.JSONEncoder(separators=(",", ":"), default=to_base64).encode


def _parse_int(digits: str) -> int:
    if len(digits) > _MAX_DIGITS:
        raise VerificationError(f"the JSON has a number of more than {_MAX_DIGITS} digits")
    return int(digits)


_decode = json.JSONDecoder(parse_int=_parse_int).decode


def _wide_text(root: object) -> int:
    """Return the total length of the names and strings in a value that are not purely ASCII."""
    total = 0
    pending = [root]
    while pending:
        value = pending.pop()
        if isinstance(value, dict):
            pending += [*value, *value.values()]
        elif isinstance(value, list):
            pending += value
        elif isinstance(value, str) and not value.isascii():
            total += len(value)
    return total


class Message:
    """A JSON object. As in protobuf, a missing field has the zero value of its type."""

    def __init__(self, value: object) -> None:
        if not isinstance(value, dict):
            raise VerificationError("expected a JSON object")
        self.fields: dict[str, object] = value

    @classmethod
    def parse(cls, text: str | bytes) -> Message:
        data = to_bytes(text) if isinstance(text, str) else text
        check(sum(map(data.count, b",[{")) < _MAX_VALUES, f"the JSON has {_MAX_VALUES} values or more")
        try:
            message = cls(_decode(data.decode()))
        except (ValueError, RecursionError) as error:
            raise VerificationError("expected a JSON object") from error

        if len(data) > _MAX_WIDE_TEXT:
            check(_wide_text(message.fields) <= _MAX_WIDE_TEXT, "the JSON has too much text that is not in ASCII")
        return message

    def has(self, name: str) -> bool:
        return self.fields.get(name) is not None

    def flag(self, name: str) -> bool:
        return self.fields.get(name) is True

    def string(self, name: str) -> str:
        value = self._get(name, str)
        if not value.isascii():
            check(not re.search("[\ud800-\udfff]", value), f"{name} must be valid Unicode")
        return value

    def binary(self, name: str) -> bytes:
        return from_base64(self._get(name, str))

    def binaries(self, name: str) -> list[bytes]:
        items = self._get(name, list)
        check(all(isinstance(item, str) for item in items), f"{name} must be a list of strings")
        return [from_base64(item) for item in items]

    def uint(self, name: str) -> int:
        field = self.fields.get(name)
        if type(field) is int and 0 <= field < 1 << 53:  # This is the usual case, and a response has dozens.
            return field

        value = int(field) if isinstance(field, str) and re.fullmatch("[0-9]{1,20}", field) else self._get(name, int)
        check(0 <= value < 1 << 53 and not isinstance(value, bool), f"{name} must be a whole number below 2^53")
        return value

    def uints(self, name: str) -> list[int]:
        return [Message({name: item}).uint(name) for item in self._get(name, list)]

    def choice(self, name: str, names: list[str]) -> int:
        """Return the number of an enum value, which may be given by name."""
        index = names.index(self.string(name)) if self.fields.get(name) in names else self.uint(name)
        check(index < len(names), f"{name} has an unknown value")
        return index

    def message(self, name: str) -> Message:
        return Message(self._get(name, dict))

    def messages(self, name: str) -> list[Message]:
        return [Message(item) for item in self._get(name, list)]

    def _get(self, name: str, kind: type[T]) -> T:
        value = self.fields.get(name)
        if value is None:
            return kind()
        if not isinstance(value, kind):
            raise VerificationError(f"{name} must be of type {kind.__name__}")
        return value
