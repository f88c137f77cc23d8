"""One page of a list of entries."""

from dataclasses import dataclass

from ._encoding import printable
from ._errors import ConfigError
from ._kv import decode_data, decode_key, encode_json, json_result
from ._results import Answer

MAX_LISTED = 1000


@dataclass(frozen=True)
class Page:
    """The result of `Client.page`."""

    keys: tuple[str, ...]
    values: tuple[bytes, ...]
    """The value of each key, if they were asked for. Otherwise the tuple is empty."""
    more: bool
    """Whether further keys follow. To get them, pass the last key as `after`."""


def check_page_options(limit: int, values: bool) -> None:
    if not isinstance(limit, int) or isinstance(limit, bool) or not 1 <= limit <= MAX_LISTED:
        raise ConfigError(f"limit must be an int between 1 and {MAX_LISTED}, got {printable(repr(limit))}")
    if not isinstance(values, bool):
        raise ConfigError(f"values must be True or False, got {printable(repr(values))}")


def page_command(prefix: bytes, after: bytes, limit: int, values: bool) -> bytes:
    fields = {"op": "list", "prefix": prefix, "after": after, "limit": limit}
    if values:  # By the order of the fields, _check_json_form tells this from the first form of a list.
        fields = dict(sorted(fields.items()), values=True)
    return encode_json(fields).encode()


def page_result(answer: Answer) -> Page:
    result = json_result(answer)
    keys = tuple(decode_key(decode_data(key)) for key in result["keys"])
    return Page(keys, tuple(map(decode_data, result.get("values", ()))), result["more"])
