"""The canonical encoding of docs/internals/encoding.md, and conversions between bytes and text."""

import binascii

from ._errors import ConfigError, VerificationError, check
from ._secrets import has_secret


def to_bytes(data: str | bytes, errors: str = "strict") -> bytes:
    if type(data) is bytes:
        return data

    try:
        if isinstance(data, str):
            return data.encode(errors=errors)

        # NumPy's numbers and arrays of numbers have buffers too, whose bytes depend on their type and on the machine.
        view = memoryview(data)
        if view.ndim == 0 or not view.format.endswith(("B", "b", "c", "s")):
            raise TypeError
        return view.tobytes()
    except TypeError:
        raise ConfigError(f"expected str or bytes, got a value of type {type(data).__name__}") from None
    except UnicodeEncodeError as error:
        raise ConfigError(f"the text has a lone surrogate at index {error.start}: pass bytes instead") from None


def to_base64(data: bytes) -> str:
    return binascii.b2a_base64(data, newline=False).decode()


def from_base64(text: str) -> bytes:
    try:
        return binascii.a2b_base64(text, strict_mode=True)
    except ValueError:
        raise VerificationError("a value is not valid base64") from None


def _unsigned(value: int, size: int) -> bytes:
    try:
        return value.to_bytes(size, "big")
    except OverflowError:
        raise VerificationError(f"{value} does not fit into {8 * size} bits") from None


def u8(value: int) -> bytes:
    return _unsigned(value, 1)


def u32(value: int) -> bytes:
    return _unsigned(value, 4)


def u64(value: int) -> bytes:
    return _unsigned(value, 8)


def sized(data: str | bytes) -> bytes:
    """Encode a string or a byte string, which is preceded by its length."""
    encoded = to_bytes(data)
    return u32(len(encoded)) + encoded


class Reader:
    """Decodes canonical bytes from an untrusted source."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self.size = len(data)
        self.offset = 0

    def take(self, size: int) -> bytes:
        check(size <= self.size - self.offset, "the canonical bytes end early")
        self.offset += size
        return self.since(self.offset - size)

    def since(self, offset: int) -> bytes:
        """Return the bytes that were read since an earlier offset."""
        return self._data[offset : self.offset]

    def uint(self, size: int) -> int:
        """Read an unsigned integer of the given number of bytes."""
        return int.from_bytes(self.take(size), "big")

    def sized(self) -> bytes:
        return self.take(self.uint(4))

    def string(self) -> str:
        return self.sized().decode(errors="replace")

    def items(self, limit: int) -> range:
        """Read the length of a list, and return the indexes of its items."""
        length = self.uint(4)
        check(length <= limit, f"a list has {length} items, but at most {limit} are allowed")
        return range(length)

    def end(self) -> None:
        check(self.offset == self.size, "the canonical bytes have trailing data")


class Base64Reader(Reader):
    """Decodes base64 only as it is read, so that a long text costs neither one long pause nor a copy."""

    def __init__(self, text: str, largest: int) -> None:
        super().__init__(b"")
        self._text = text
        self._largest = largest
        self.size = (len(text) - text[-2:].count("=")) * 3 // 4

    def since(self, offset: int) -> bytes:
        size = self.offset - offset
        check(size <= self._largest, f"a field has {size} bytes, but at most {self._largest} are allowed")

        # Four characters stand for three bytes.
        digits = self._text[offset // 3 * 4 : (self.offset + 2) // 3 * 4]
        data = from_base64(digits)[offset % 3 :][:size]
        check(len(data) == size, "a value is not valid base64")
        return data


def printable(text: str) -> str:
    """Make a text from a server or from the caller safe for a log or a terminal."""
    shown = text[:500]
    if has_secret(shown):
        return "[not shown, because it may hold a key or a password]"
    return "".join(c if c.isprintable() else " " for c in shown)
