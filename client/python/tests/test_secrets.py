import base64
import functools
import hmac
import json
import socket
import unittest
from collections.abc import Callable
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from pbft_client import Client, Config, Key, PbftError, Replica, verify_receipt

PEM = Ed25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
BODY = PEM.splitlines()[1]
SEED = base64.b64decode(BODY)[-32:].hex()
WRAPPED = base64.b64encode(PEM.encode()).decode()
KEY = Key.parse(PEM)


class SecretsTest(unittest.TestCase):
    def setUp(self) -> None:
        refusing = self.enterContext(socket.socket())
        refusing.bind(("127.0.0.1", 0))
        self.port = refusing.getsockname()[1]
        self.config = Config("1" * 64, (Replica(KEY.public_key, "127.0.0.1", self.port),))

    def assert_discreet(self, value: object) -> None:
        for secret in "hunter2", BODY[-20:], WRAPPED[80:100], SEED:
            self.assertNotIn(secret, f"{value} {value!r}")
        if isinstance(value, BaseException):
            self.assert_discreet(value.__cause__)
            self.assert_discreet(value.__context__)

    def assert_fails_discreetly(self, call: Callable[..., object], *arguments: object, **options: object) -> None:
        with self.assertRaises(PbftError) as caught:
            call(*arguments, **options)
        self.assert_discreet(caught.exception)

    def test_no_error_shows_a_key_that_is_passed_in_the_wrong_place(self) -> None:
        client = self.enterContext(Client(self.config, timeout=0.1))
        for text in PEM, json.dumps(PEM), PEM.replace("\n", " "), BODY, WRAPPED:
            for path in text, Path(text), text.encode():
                self.assert_fails_discreetly(Client, self.config, path)
                self.assert_fails_discreetly(Client, path)
            self.assert_fails_discreetly(self.config.save, f"missing/{text}")
            self.assert_fails_discreetly(Client, self.config, KEY, client_id=text)
            self.assert_fails_discreetly(Client, self.config, urls=[text])
            self.assert_fails_discreetly(verify_receipt, text, "{}")
            self.assert_fails_discreetly(verify_receipt, self.config, text)
            self.assert_fails_discreetly(client.get, f"a {text}")
            self.assert_fails_discreetly(next, client.log(text))
        self.assert_fails_discreetly(Key.load, SEED)

    def test_a_missing_file_is_still_named(self) -> None:
        self.assertRaisesRegex(FileNotFoundError, "missing.pem", Key.load, "missing.pem")

    def test_a_parser_does_not_quote_the_text(self) -> None:
        for text in f"key: {PEM}a: b", "password: *hunter2", 'password: "hunter2', "password: hunter2: x":
            self.assert_fails_discreetly(Config.parse, text)
        self.assertRaisesRegex(PbftError, "line 2, column 5", Config.parse, "a: b\nc: d: e")
        self.assert_fails_discreetly(Key.parse, PEM.replace("\n-----END", "\n\n!\n-----END"))

    def test_a_key_does_not_show_the_arguments_of_its_signer(self) -> None:
        self.assert_discreet(Key(KEY.public_key, functools.partial(hmac.digest, b"hunter2", digest="sha512")))

    def test_no_error_or_log_line_shows_the_password_in_a_url(self) -> None:
        def call(url: str) -> None:
            with Client(self.config, urls=[url]) as client:
                client.position(timeout=0.1)

        with self.assertLogs("pbft_client", "DEBUG") as logs:
            while not logs.output:  # On a slow machine, the time may run out before any attempt has failed.
                for password in "hunter2", "hunter2/x", "1/hunter2", "hunter2#", "1?hunter2", "a@hunter2", "[hunter2]":
                    url = f"http://north:{password}@127.0.0.1:{self.port}"
                    self.assert_fails_discreetly(call, url)
                    self.assert_fails_discreetly(Config.load, url)
        self.assert_discreet(logs.output)
