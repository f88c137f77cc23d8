"""The part of pbft.yaml that a client needs."""

from __future__ import annotations

import hashlib
import os
import re
import secrets
import struct
from dataclasses import dataclass
from pathlib import Path

import yaml
from yaml import CBaseLoader  # Unlike the loader in pure Python, it accepts tabs where the replicas do.

from ._crypto import is_public_key
from ._encoding import sized, u32
from ._errors import ConfigError
from ._saved import decode_text
from ._secrets import has_secret, with_path
from ._spelling import normal_host, normal_key, parse_seconds

MAX_REPLICAS = 64

_PEER_PORT_OFFSET = 100
_JOINING_MARK = re.compile(r"^[ \t]*# no vote yet: (\S+)[ \t\r]*$", re.MULTILINE)
# The replicas ignore the version of YAML that a file names, and allow a tab before more comments than libyaml does.
_IGNORED_LINE = re.compile(r"^(%YAML[ \t]+1\.\d|[ \t]+#)", re.MULTILINE)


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
    """The replicas that a client trusts at first.

    If you build one by hand, set `state_machine`, or the client cannot refuse the calls that the application lacks.
    """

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
    """The replicas' setting, in seconds. A faulty primary can shorten a lock by twice this much."""
    view_change_timeout: float = 2.0
    """The replicas' setting, in seconds. A faulty primary can shorten a lock by this much more."""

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
            if not replica.key:
                raise ConfigError(f'nodes[{i}] has no key, but the library needs a cluster with keys; see "pbftd init"')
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
        text = decode_text(text)
        file = _Mapping(_parse_yaml(text), "the file")
        nodes = file.mappings("nodes")
        joining = _JOINING_MARK.findall(text)

        def replica(node: _Mapping) -> Replica | None:
            if node.string("removed").lower() in ("true", "yes"):
                return None
            key = normal_key(node.string("key"))
            return Replica(key, normal_host(node.string("host")), node.integer("port", 0), key not in joining)

        return cls(
            cluster_id=file.string("cluster_id").lower() if file.has("cluster_id") else _derive_cluster_id(nodes),
            replicas=tuple(replica(node) for node in nodes),
            epoch=file.integer("epoch", 0),
            client_window=file.integer("client_window", cls.client_window),
            rules_version=_rules_version(file),
            state_machine=file.string("state_machine") if file.has("state_machine") else "log",
            max_drift=parse_seconds(file.string("max_drift"), cls.max_drift),
            view_change_timeout=parse_seconds(file.string("view_change_timeout"), cls.view_change_timeout),
        )

    def save(self, path: str | os.PathLike[str]) -> None:
        """Write a file for `load`, atomically. It lacks the replicas' settings, so do not overwrite pbft.yaml."""
        with_path(path, "name the file to write", lambda: self._save(path))

    def _save(self, path: str | os.PathLike[str]) -> None:
        nodes = [{"host": r.host, "port": r.port, "key": r.key} if r else {"removed": True} for r in self.replicas]
        values = {"cluster_id": self.cluster_id, "epoch": self.epoch, "client_window": self.client_window}
        for name in "state_machine", "max_drift", "view_change_timeout":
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


def _parse_yaml(text: str) -> yaml.Node:
    """Return the only document in a file. All values stay strings, even a cluster id that looks like a number."""
    source = _IGNORED_LINE.sub("#", text).encode(errors="replace")
    try:
        documents = list(yaml.compose_all(source, CBaseLoader))  # type: ignore[no-untyped-call]
    except yaml.YAMLError as error:
        mark = getattr(error, "problem_mark", None)
    else:
        filled: list[yaml.Node] = [root for root in documents if root.value not in ("", "~", "null", "Null", "NULL")]
        if len(filled) != 1:
            raise _unreadable(f"it must hold one YAML document, but has {len(filled)}")
        return filled[0]

    # The parser's error quotes the text, which may be from the wrong file, so it must not even become the context.
    place = f" at line {mark.line + 1}, column {mark.column + 1}" if mark else ""
    raise _unreadable(f"it is not valid YAML{place}")


def _unreadable(problem: str) -> ConfigError:
    return ConfigError(f"cannot parse the configuration: {problem}")


class _Mapping:
    """The settings of the file, or of one of its nodes. Those that nobody asks for may be from a later release."""

    def __init__(self, node: yaml.Node, name: str) -> None:
        if not isinstance(node, yaml.MappingNode):
            raise _unreadable(f"{name} must consist of names with values")

        self._values: dict[str, yaml.Node] = {}
        for key, value in node.value:
            if str(key.value) in self._values:
                raise _unreadable(f"a setting is repeated at line {key.start_mark.line + 1}")
            self._values[str(key.value)] = value

    def has(self, name: str) -> bool:
        return name in self._values

    def string(self, name: str) -> str:
        value = self._values[name].value if self.has(name) else ""
        if not isinstance(value, str):
            raise _unreadable(f"{name} must be a single value")
        return value.strip()

    def integer(self, name: str, omitted: int) -> int:
        if not self.has(name):
            return omitted
        if not re.fullmatch("-0|[0-9]{1,15}", self.string(name)):
            raise _unreadable(f"{name} must be a whole number in plain digits")
        return int(self.string(name))

    def mappings(self, name: str) -> list[_Mapping]:
        items = self._values.get(name)
        if not isinstance(items, yaml.SequenceNode):
            raise _unreadable(f"{name} must be a list")
        return [_Mapping(item, f"{name}[{i}]") for i, item in enumerate(items.value)]


def _rules_version(file: _Mapping) -> int:
    """Return the version of the rules, which other settings may imply."""
    stated = file.integer("rules_version", 2 if file.string("state_machine") == "etcd" else 0)
    needs_version_1 = file.integer("app_version", 0) > 0 or file.integer("admin_quorum", 1) > 1
    return max(stated, 1 if needs_version_1 else 0)


def _derive_cluster_id(nodes: list[_Mapping]) -> str:
    """Return the id of a cluster whose file has none. A removed node counts with no host, and with ports of 0."""
    digest = hashlib.sha256(u32(len(nodes)))
    for node in nodes:
        port = node.integer("port", 0)
        peer_port = node.integer("peer_port", port + _PEER_PORT_OFFSET if port > 0 else 0)
        digest.update(sized(normal_host(node.string("host"))) + struct.pack(">HH", port & 0xFFFF, peer_port & 0xFFFF))
    return digest.hexdigest()


def as_config(config: Config | str | os.PathLike[str]) -> Config:
    if not isinstance(config, Config | str | os.PathLike):
        raise ConfigError(f"expected a Config or the path of pbft.yaml, got a value of type {type(config).__name__}")
    return config if isinstance(config, Config) else Config.load(config)
