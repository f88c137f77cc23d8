"""The commands and the results of the kv application, and the errors for an application's refusals."""

import base64
import json
import re
from typing import Any

from ._encoding import printable, to_bytes
from ._errors import ApplicationError, ConfigError, explain_repeat
from ._phrases import ERROR, LACKS_FIELD, LACKS_JSON, UNMET
from ._reads import NEEDS_KV
from ._refusal import MAX_KEY, is_refusal, may_be_store
from ._results import Answer, Receipt

_NEEDS_BASE64 = re.compile(r"[^\t\n\r -\ud7ff\ue000-\U0010ffff]")  # A control character, or a byte that is not UTF-8.
_ETCD_MALFORMED = 65  # This is ErrMalformed in internal/etcd/op.
_ETCD_IGNORES = "this cluster runs the application etcd, which ignores such operations: use a client for etcd"
_OLD_RULES = "the cluster's rules are too old for this operation: raise its rules_version (see docs/upgrade.md)"


def check_operation(application: str, op: bytes) -> None:
    """Refuse an operation that the application would ignore. Once it is signed, a refusal would prove nothing."""
    if application == "etcd" and op[:1] >= b" ":  # Its operations begin with a small version number.
        raise ConfigError(_ETCD_IGNORES)


def check_store(application: str) -> None:
    """Refuse a call of the store if the application is another, which would take its text for something else."""
    if not may_be_store(application):
        calls = "a client for etcd" if application == "etcd" else "submit and read"
        raise ConfigError(f"{NEEDS_KV}, but the state_machine of this one is {application}: use {calls}")


def check_result(application: str, outcome: Receipt | Answer, check: bool) -> None:
    """Raise an error if the application has ignored an operation or, with `check`, if it has refused it."""
    if application == "etcd":
        _check_etcd_result(outcome, check)
    elif check and is_refusal(application, outcome.op, _remains(outcome)):
        raise _refusal(_describe_refusal(application, _remains(outcome)), outcome)


def _remains(outcome: Receipt | Answer) -> bytes:
    """Return a result, or what is left of it."""
    beginning = outcome.beginning if isinstance(outcome, Receipt) else None
    return outcome.result or beginning or b""


def _shown(result: bytes) -> str:
    return printable(result.decode(errors="replace"))


def _check_etcd_result(outcome: Receipt | Answer, check: bool) -> None:
    # A result begins with one byte each for the version, the kind of operation and the error.
    code = int.from_bytes(_remains(outcome)[2:3], "big")
    if code == _ETCD_MALFORMED:
        raise ApplicationError(_ETCD_IGNORES, outcome)
    if code and check:
        raise _refusal(f"the application etcd has refused the operation with its error {code}", outcome)


def _describe_refusal(application: str, result: bytes) -> str:
    if unmet := UNMET.match(result):  # The rest may be a stored value, which does not belong in a log.
        return f"nothing has changed, because a condition, a min or a cas does not hold: {unmet[1].decode()}"

    problem = f"the application has refused the operation: {_shown(result)}"
    if application == "kv" and LACKS_FIELD.match(result):
        problem += f"; unless that field is a mistake, {_OLD_RULES}"
    return problem


def _check_error(outcome: Receipt | Answer) -> None:
    """Raise an error for a refusal other than an unmet condition, which the calls of the store report themselves."""
    check_result("kv", outcome, _remains(outcome).startswith(ERROR))


def _refusal(problem: str, outcome: Receipt | Answer) -> ApplicationError:
    return ApplicationError(explain_repeat(problem, outcome), outcome)


def encode_key(key: str | bytes, least: int = 1) -> bytes:
    encoded = to_bytes(key, "surrogateescape")
    if not least <= len(encoded) <= MAX_KEY:
        raise ConfigError(f"a key must have between {least} and {MAX_KEY} bytes, got {len(encoded)}")
    return encoded


def decode_key(key: bytes) -> str:
    return key.decode(errors="surrogateescape")


def split_result(outcome: Receipt | Answer, *expected: bytes) -> tuple[bytes, bytes]:
    """Return the first word of a result, which must be one of those expected, and the rest."""
    _check_error(outcome)
    word, _, rest = (outcome.result or b"").partition(b" ")
    if word not in expected:
        raise _not_kv(outcome)
    return word, rest


def _not_kv(outcome: Receipt | Answer) -> ApplicationError:
    problem = f'this call needs the kv application, but the result was "{_shown(_remains(outcome))}"'
    return ApplicationError(problem, outcome)


def needs_json(key: bytes) -> bool:
    """Report whether the text form cannot express a key. That form is preferred, because every cluster has it."""
    return b" " in key


def json_command(op: str, **fields: bytes | None) -> bytes:
    """Return an operation in the JSON form of docs/kv.md."""
    command: dict[str, object] = {"op": op}
    command.update(fields)
    return encode_json(command).encode()


def get_command(key: bytes) -> bytes:
    """Return the same as json_command does for a get, in a third of the time."""
    return b'{"op":"get","key":%s}' % encode_json(_encode_data(key)).encode()


def _encode_data(data: bytes) -> object:
    text = data.decode(errors="surrogateescape")
    if _NEEDS_BASE64.search(text):
        return {"base64": base64.b64encode(data).decode()}
    return text


encode_json = json.JSONEncoder(default=_encode_data, ensure_ascii=False, separators=(",", ":")).encode


def decode_data(data: str | dict[str, str]) -> bytes:
    """Return the bytes of a key or a value in a result."""
    return data.encode() if isinstance(data, str) else base64.b64decode(data["base64"])


def has_old_rules(outcome: Receipt | Answer) -> bool:
    """Report whether the rules are too old for an operation that the library has built, and whose fields are valid."""
    result = outcome.result or b""
    return bool(LACKS_JSON.match(result) or LACKS_FIELD.match(result))


def _check_json_form(outcome: Receipt | Answer) -> None:
    """Raise an error if the cluster has not understood an operation in the JSON form."""
    if not has_old_rules(outcome):
        return

    # Programs expect a ConfigError from the first operations in that form, which all begin with their verb.
    if re.match(b'{"op":"(?!atomic)', outcome.op):
        raise ConfigError(_OLD_RULES)
    raise _refusal(_OLD_RULES, outcome)


def json_result(outcome: Receipt | Answer) -> dict[str, Any]:
    """Return the result of an operation in the JSON form, or raise an error if it begins with ERROR.

    If only the beginning of the result is left, so is only its status.
    """
    _check_json_form(outcome)
    _check_error(outcome)

    beginning = outcome.beginning if isinstance(outcome, Receipt) else None
    if status := re.match(b'{"status":"(OK|NOT_FOUND|MISMATCH)"', beginning or b""):
        return {"status": status[1].decode()}

    try:
        result = json.loads(outcome.result or b"")
    except ValueError:
        raise _not_kv(outcome) from None
    if not isinstance(result, dict) or result.get("status") not in ("OK", "NOT_FOUND", "MISMATCH", "BELOW_MIN"):
        raise _not_kv(outcome)
    return result
