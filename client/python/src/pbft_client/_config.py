"""The part of pbft.yaml that a client needs."""

from __future__ import annotations

import os
import re
import secrets
from dataclasses import dataclass
from pathlib import Path

import yaml

from ._crypto import is_public_key
from ._errors import ConfigError, VerificationError
from ._message import Message
from ._saved import decode_text
from ._secrets import has_secret, with_path

MAX_REPLICAS = 64

_LONGEST_SETTING = 3600.0
_AMOUNT = re.compile(r"\+?((?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?)(ms(?:ec)?|milliseconds?|s[a-z]*|m[a-z]*|h[a-z]*|$)")


@dataclass(frozen=True)
class Replica:
    """A member of a cluster."""

    key: str
    """The public key, as pbft.yaml has it."""
    host: str
    port: int
    votes: bool = True
    """Whether the replica votes. One that has just been added does not."""


@dataclass(frozen=True)
class Config:
    """The replicas that a client trusts at first."""

    cluster_id: str
    """The cluster id, in hexadecimal."""
    replicas: tuple[Replica | None, ...]
    """The replicas by index, with None for those that have been removed."""
    epoch: int = 0
    """The cluster has reached at least this epoch."""
    client_window: int = 1024
    rules_version: int = 0
    """The cluster has reached at least this version of the rules."""
    state_machine: str = ""
    """The name of the cluster's application, if it is known."""
    max_drift: float = 5.0
    """The replicas' setting, in seconds. A faulty primary can shorten a lock by this much."""
    view_change_timeout: float = 2.0
    """The replicas' setting, in seconds. A faulty primary can shorten a lock by this much too."""

    def __post_init__(self) -> None:
        if not re.fullmatch("[0-9a-fA-F]{64}", self.cluster_id):
            raise ConfigError('cluster_id must have 64 hexadecimal digits; "pbftd config" prints it')
        if self.client_window < 1:
            raise ConfigError(f"client_window must be at least 1, got {self.client_window}")
        if not (self.max_drift >= 0 and self.view_change_timeout >= 0):
            raise ConfigError("max_drift and view_change_timeout must be numbers of seconds, and not negative")
        if not any(replica and replica.votes for replica in self.replicas) or len(self.replicas) > MAX_REPLICAS:
            raise ConfigError(f"nodes must list between 1 and {MAX_REPLICAS} replicas that vote")
        keys = set()
        for i, replica in enumerate(self.replicas):
            if replica is None:
                continue
            if not is_public_key(replica.key) or replica.key in keys:
                raise ConfigError(f"nodes[{i}] needs a public key of its own")
            if not replica.host or has_secret(f"https://{replica.host}") or not 0 < replica.port < 65536:
                raise ConfigError(f"nodes[{i}] needs a host and a port")
            keys.add(replica.key)

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> Config:
        """Read pbft.yaml, or a file that `save` has written."""
        data = with_path(path, "pass the text of pbft.yaml to Config.parse", lambda: Path(path).read_bytes())
        return cls.parse(decode_text(data))

    @classmethod
    def parse(cls, text: str) -> Config:
        """Parse the text of pbft.yaml."""
        joining = re.findall(r"^[ \t]*# no vote yet: (\S+)", text, re.MULTILINE)

        def replica(node: Message) -> Replica | None:
            if node.string("removed") == "true":
                return None
            key = node.string("key")
            return Replica(key, node.string("host"), node.uint("port"), key not in joining)

        try:
            file = Message(_parse_yaml(text))
            return cls(
                cluster_id=file.string("cluster_id"),
                replicas=tuple(replica(node) for node in file.messages("nodes")),
                epoch=file.uint("epoch"),
                client_window=file.uint("client_window") if file.has("client_window") else cls.client_window,
                rules_version=file.uint("rules_version"),
                state_machine=file.string("state_machine"),
                max_drift=_seconds(file.fields.get("max_drift"), cls.max_drift),
                view_change_timeout=_seconds(file.fields.get("view_change_timeout"), cls.view_change_timeout),
            )
        except VerificationError as error:
            raise ConfigError(f"cannot parse the configuration: {error}") from error

    def save(self, path: str | os.PathLike[str]) -> None:
        """Write a file for `load`, atomically. It lacks the replicas' settings, so do not overwrite pbft.yaml."""
        with_path(path, "name the file to write", lambda: self._save(path))

    def _save(self, path: str | os.PathLike[str]) -> None:
        nodes = [{"host": r.host, "port": r.port, "key": r.key} if r else {"removed": True} for r in self.replicas]
        values = {"cluster_id": self.cluster_id, "epoch": self.epoch, "client_window": self.client_window}
        if self.state_machine:
            values["state_machine"] = self.state_machine
        for name in "max_drift", "view_change_timeout":
            values[name] = getattr(self, name)

        temporary = Path(f"{os.fspath(path)}.{secrets.token_hex(8)}")
        try:
            with temporary.open("x", encoding="utf-8") as file:
                yaml.safe_dump(dict(values, rules_version=self.rules_version, nodes=nodes), file)
                file.writelines(f"# no vote yet: {r.key}\n" for r in self.replicas if r and not r.votes)
                file.flush()
                os.fsync(file.fileno())
            os.replace(temporary, path)
        finally:
            temporary.unlink(missing_ok=True)


def _seconds(value: object, default: float) -> float:
    """Read a time such as 5, 500 ms or 1m30s.

    Only locks need it, so an unknown spelling is no error. It counts as the most that the replicas allow.
    """
    if value in (None, "", "~", "null"):
        return default
    text = str(value).replace(" ", "")
    if _AMOUNT.sub("", text):
        return _LONGEST_SETTING

    def scale(unit: str) -> float:
        return 0.001 if unit.startswith(("ms", "milli")) else {"m": 60, "h": 3600}.get(unit[:1], 1)

    return sum(float(amount) * scale(unit) for amount, unit in _AMOUNT.findall(text))


def _parse_yaml(text: str) -> object:
    try:
        # BaseLoader leaves all values as strings, even a cluster id that looks like a number.
        return yaml.load(text, yaml.BaseLoader)
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)

    # The parser's error quotes the text, which may be from the wrong file, so it must not even become the context.
    place = f" at line {mark.line + 1}, column {mark.column + 1}" if mark else ""
    raise ConfigError(f"cannot parse the configuration: it is not valid YAML{place}")


def as_config(config: Config | str | os.PathLike[str]) -> Config:
    if not isinstance(config, Config | str | os.PathLike):
        raise ConfigError(f"expected a Config or the path of pbft.yaml, got a value of type {type(config).__name__}")
    return config if isinstance(config, Config) else Config.load(config)
