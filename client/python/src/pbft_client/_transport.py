"""Carries calls to replicas and relays."""

import asyncio
import functools
import ssl
import time
from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from ._crypto import format_key
from ._dial import dial
from ._encoding import printable
from ._errors import PbftError, RefusedError, VerificationError
from ._gate import MAX_IN_FLIGHT
from ._http import Response, encode_request, read_response
from ._intake import Intake, Share
from ._message import Message, to_json
from ._phrases import KEYS_FULL
from ._stopwatch import Stopwatch

_MAX_DIALING = 4  # A handshake costs more than a call, so a burst of calls mostly waits for connections to be free.
# An abandoned call gets this many seconds to finish. Breaking its connection would add a handshake to an overload.
_LINGER = 10
# If an endpoint was silent for this many seconds before a call was abandoned, a firewall may have forgotten its
# connections. The idle ones are then closed, since each of them would cost another attempt.
_SUSPICIOUS_SILENCE = 0.5
# A client that has made no call for this many seconds may have been frozen or asleep, so that a NAT has forgotten all
# its connections. One that is awake keeps probing the replicas.
_LONGEST_REST = 30
_TOO_LARGE = 413
_NO_ROUTE = (404, 405, 501)
_DENIALS = {401: "UNAUTHENTICATED", 403: "PERMISSION_DENIED"}

_Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Endpoint(NamedTuple):
    """A replica, or a relay such as `pbft serve`."""

    url: str
    key: str | None = None  # Pinning a replica's key keeps operations private. Answers are verified in any case.
    authorization: str | None = None  # This header carries a relay's password.

    @property
    def name(self) -> str:
        """What identifies the sender. A replica has one name, even if it has two addresses."""
        return self.key or self.url

    def __repr__(self) -> str:
        return f"Endpoint({self.url!r})"


class UnexpectedKeyError(PbftError):
    """The server at a replica's address has another key, perhaps because the replica has been replaced."""


class UntrustedError(PbftError):
    """A relay's certificate does not pass the usual checks."""


class NoRouteError(VerificationError):
    """A web server in front of a relay does not know a path."""


class KeysFullError(RefusedError):
    """An endpoint says that the cluster has no room for another idempotency key."""


class Transport:
    """A pool of connections. Replicas are recognised by their keys, and relays by the system's certificates."""

    def __init__(self, direct: bool) -> None:
        self._direct = direct
        self._idle: dict[Endpoint, list[_Connection]] = {}
        self._dialing: dict[Endpoint, asyncio.Semaphore] = defaultdict(lambda: asyncio.Semaphore(_MAX_DIALING))
        self._heard: dict[Endpoint, float] = {}  # When each endpoint last responded.
        self._last_call = Stopwatch()
        self._exchanges: set[asyncio.Task[Response]] = set()
        self._intake = Intake()
        self._closed = False

    async def post(self, endpoint: Endpoint, path: str, body: Mapping[str, object], token: str = "") -> Message:
        headers = "Content-Type: application/json"
        if authorization := f"Bearer {token}" if token else endpoint.authorization:
            headers += f"\r\nAuthorization: {authorization}"

        call = encode_request("POST", endpoint.url + path, headers, to_json(body).encode())
        return await self._exchange(endpoint, call)

    async def get(self, endpoint: Endpoint, path: str, token: str) -> Message:
        call = encode_request("GET", endpoint.url + path, f"Authorization: Bearer {token}")
        return await self._exchange(endpoint, call)

    async def open(self, endpoint: Endpoint) -> None:
        """Make a connection for the next call."""
        self._notice_rest()
        connection = await self._connect(endpoint)
        self._idle.setdefault(endpoint, []).append(connection)

    async def _exchange(self, endpoint: Endpoint, call: bytes) -> Message:
        """Return the message in the response, or raise the error in it."""
        self._notice_rest()
        began = time.monotonic()
        abandoned = asyncio.Event()
        share = self._intake.share(endpoint.url)
        exchange = asyncio.create_task(self._send(endpoint, call, share, abandoned))
        self._exchanges.add(exchange)
        exchange.add_done_callback(self._forget)
        try:
            await asyncio.wait([exchange])
        except asyncio.CancelledError:
            abandoned.set()
            if share.large:  # It would go on holding bytes for which nobody is charged.
                exchange.cancel()
            else:
                asyncio.get_running_loop().call_later(_LINGER, exchange.cancel)
            if time.monotonic() - max(began, self._heard.get(endpoint, began)) >= _SUSPICIOUS_SILENCE:
                self._discard(endpoint)
            raise
        status, data, _ = exchange.result()
        if status == 200:
            return Message.parse(data)
        raise _refusal(status, data)

    def _forget(self, exchange: asyncio.Task[Response]) -> None:
        self._exchanges.discard(exchange)
        if not exchange.cancelled():
            exchange.exception()  # Otherwise asyncio would log the error of an abandoned call.

    async def _send(self, endpoint: Endpoint, call: bytes, share: Share, abandoned: asyncio.Event) -> Response:
        if not (connection := self._take(endpoint)):
            async with self._dialing[endpoint]:
                if abandoned.is_set() or self._closed:
                    raise asyncio.CancelledError
                connection = self._take(endpoint) or await self._connect(endpoint)
        reader, writer = connection
        try:
            writer.write(call)
            response = await read_response(reader, share)
        except (Exception, asyncio.CancelledError) as error:
            writer.transport.abort()
            if isinstance(error, OSError | EOFError):
                self._discard(endpoint)  # If the server has restarted, the other connections are broken too.
            if isinstance(error, EOFError):
                raise ConnectionError("it has closed the connection") from None
            raise
        self._heard[endpoint] = time.monotonic()
        idle = self._idle.setdefault(endpoint, [])
        if response.reusable and len(idle) < MAX_IN_FLIGHT:
            idle.append(connection)
        else:
            writer.transport.abort()
        return response

    def close(self) -> None:
        self._closed = True
        for exchange in self._exchanges:
            exchange.cancel()
        self._discard_all()

    def _take(self, endpoint: Endpoint) -> _Connection | None:
        idle = self._idle.get(endpoint)
        while idle:
            reader, writer = idle.pop()
            if not reader.at_eof() and not writer.is_closing():
                return reader, writer
            writer.close()
        return None

    def _discard(self, endpoint: Endpoint) -> None:
        while connection := self._take(endpoint):
            connection[1].transport.abort()

    def _notice_rest(self) -> None:
        if self._last_call.age() > _LONGEST_REST:
            self._discard_all()
        self._last_call = Stopwatch()

    def _discard_all(self) -> None:
        for endpoint in self._idle:
            self._discard(endpoint)

    async def _connect(self, endpoint: Endpoint) -> _Connection:
        url = urlsplit(endpoint.url)
        sock = await dial(url.hostname or "", url.port or (443 if url.scheme == "https" else 80))
        if url.scheme != "https":
            return await asyncio.open_connection(sock=sock)
        name = "pbft" if self._direct else url.hostname  # "pbft" selects the certificate of a replica's own key.
        try:
            reader, writer = await asyncio.open_connection(sock=sock, ssl=self._context, server_hostname=name)
        except ssl.SSLCertVerificationError as error:
            raise UntrustedError(error.verify_message) from None

        try:
            if endpoint.key and endpoint.key != _key_of(writer.get_extra_info("ssl_object")):
                raise UnexpectedKeyError("it does not have the replica's key")
        except Exception:
            writer.transport.abort()
            raise
        return reader, writer

    @functools.cached_property
    def _context(self) -> ssl.SSLContext:
        if not self._direct:
            return ssl.create_default_context()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_3
        if ssl.OPENSSL_VERSION_INFO < (3, 5):  # Later versions prefer a post-quantum exchange, which must stay.
            context.set_ecdh_curve("prime256v1")  # Some systems prefer a curve that costs several times as much.
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE  # The key is checked before anything is sent.
        return context


def _key_of(tls: ssl.SSLObject) -> str | None:
    key = x509.load_der_x509_certificate(tls.getpeercert(binary_form=True) or b"").public_key()
    return format_key(key) if isinstance(key, Ed25519PublicKey) else None


def _refusal(status: int, data: bytes) -> RefusedError:
    if status == _TOO_LARGE:  # The server would name its limit on bodies, which is not the one to aim for.
        return RefusedError(
            "INVALID_ARGUMENT", "the call is too large: an operation must be smaller than max_batch_bytes in pbft.yaml"
        )

    # A web server in front of a relay refuses callers in a format of its own.
    error = _status_in(data)
    code = printable(error.string("code"))
    problem = f"the response has the HTTP status {status}"
    if (denial := _DENIALS.get(status)) and code != denial:
        return RefusedError(denial, f"{problem}: check the URL's user and password")
    if not code:
        raise (NoRouteError if status in _NO_ROUTE else VerificationError)(problem)

    message = printable(error.string("message"))
    reasons = [detail.fields.get("reason") for detail in error.messages("details")]
    kind = KeysFullError if KEYS_FULL in reasons or KEYS_FULL in message else RefusedError
    return kind(code, f"{code}: {message}")


def _status_in(data: bytes) -> Message:
    """Return the gRPC status in the body of an error, or an empty message if it holds something else."""
    with suppress(VerificationError):
        error = Message.parse(data)
        if error.string("code"):
            return error
    return Message({})
