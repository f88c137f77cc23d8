"""Carries calls to replicas and relays."""

from __future__ import annotations

import functools
import json
import socket
import ssl
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from http.client import HTTPConnection, HTTPResponse
from typing import NamedTuple
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from ._crypto import format_key
from ._errors import PbftError, RefusedError, UnavailableError, check
from ._message import Message

_MAX_RESPONSE = 96 << 20
_MAX_IDLE = 32  # Further connections to an endpoint are closed after use.
_CONNECT_TIMEOUT = 10


class Endpoint(NamedTuple):
    """A replica, or a relay such as `pbft serve`."""

    url: str
    key: str | None = None  # Pinning a replica's key keeps operations private. Answers are verified in any case.


class UnexpectedKeyError(PbftError):
    """The server at a replica's address has another key, perhaps because the replica has been replaced."""


class Cancellation:
    """Lets another thread interrupt a call. A socket's timeout would not stop a server that sends byte by byte."""

    def __init__(self) -> None:
        self.cancelled = False
        self._lock = threading.Lock()
        self._socket: socket.socket | None = None

    def cancel(self) -> None:
        with self._lock, suppress(OSError):
            self.cancelled = True
            if self._socket:
                # SSLSocket.shutdown would switch the other thread to plain text.
                socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    @contextmanager
    def watch(self, sock: socket.socket) -> Iterator[None]:
        self._attach(sock)
        try:
            yield
        finally:
            self._attach(None)

    def _attach(self, sock: socket.socket | None) -> None:
        with self._lock:
            self._socket = sock
            if self.cancelled:
                raise UnavailableError("it has not answered")


class Transport:
    """A pool of connections. Replicas are recognised by their keys, and relays by the system's certificates."""

    def __init__(self, direct: bool) -> None:
        self._direct = direct
        self._lock = threading.Lock()
        self._idle: dict[Endpoint, list[HTTPConnection]] = {}
        self._closed = False

    def post(self, endpoint: Endpoint, path: str, body: Mapping[str, object], cancellation: Cancellation) -> Message:
        """Return the message in the response, or raise the error in it."""
        connection = self._take(endpoint) or self._connect(endpoint)
        try:
            with cancellation.watch(connection.sock):
                headers = {"Content-Type": "application/json"}
                connection.request("POST", urlsplit(endpoint.url).path + path, json.dumps(body).encode(), headers)
                with connection.getresponse() as response:
                    data = _read(response)
        except BaseException:
            connection.close()
            self._discard(endpoint)  # If the server has restarted, the other connections are broken too.
            raise
        self._release(endpoint, connection)
        if response.status == 200:
            return Message.parse(data)
        check(data.startswith(b"{"), f"the response has the HTTP status {response.status}")
        error = Message.parse(data)
        code = printable(error.string("code"))
        raise RefusedError(code, f"{code}: {printable(error.string('message'))}")

    def close(self) -> None:
        with self._lock:
            self._closed = True
            endpoints = list(self._idle)
        for endpoint in endpoints:
            self._discard(endpoint)

    def _take(self, endpoint: Endpoint) -> HTTPConnection | None:
        with self._lock:
            idle = self._idle.get(endpoint)
            return idle.pop() if idle else None

    def _release(self, endpoint: Endpoint, connection: HTTPConnection) -> None:
        with self._lock:
            idle = self._idle.setdefault(endpoint, [])
            if connection.sock and not self._closed and len(idle) < _MAX_IDLE:
                idle.append(connection)
            else:
                connection.close()

    def _discard(self, endpoint: Endpoint) -> None:
        while connection := self._take(endpoint):
            connection.close()

    def _connect(self, endpoint: Endpoint) -> HTTPConnection:
        url = urlsplit(endpoint.url)
        secure = url.scheme == "https"
        connection = HTTPConnection(url.hostname or "", url.port or (443 if secure else 80), _CONNECT_TIMEOUT)
        connection.auto_open = False  # Reconnecting would bypass TLS.
        try:
            connection.connect()
            if secure:
                # The name "pbft" selects the certificate of a replica's own key.
                name = "pbft" if self._direct else url.hostname
                connection.sock = tls = self._context.wrap_socket(connection.sock, server_hostname=name)
                if endpoint.key and endpoint.key != _key_of(tls):
                    raise UnexpectedKeyError("it does not have the replica's key")
            connection.sock.settimeout(None)
        except BaseException:
            connection.close()
            raise
        return connection

    @functools.cached_property
    def _context(self) -> ssl.SSLContext:
        if not self._direct:
            return ssl.create_default_context()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE  # The key is checked before anything is sent.
        return context


def _key_of(sock: ssl.SSLSocket) -> str | None:
    key = x509.load_der_x509_certificate(sock.getpeercert(binary_form=True) or b"").public_key()
    return format_key(key) if isinstance(key, Ed25519PublicKey) else None


def _read(response: HTTPResponse) -> bytes:
    data, buffer = bytearray(), bytearray(1 << 16)
    while size := response.readinto(buffer):
        data += buffer[:size]
        check(len(data) <= _MAX_RESPONSE, f"the response exceeds the limit of {_MAX_RESPONSE} bytes")
    return bytes(data)


def printable(text: str) -> str:
    """Make a server's text safe for a log or a terminal."""
    return "".join(c if c.isprintable() else " " for c in text[:500])
