"""Ed25519 verification by the rules of ZIP 215, which the replicas use (docs/reference/signing.md).

OpenSSL refuses some crafted signatures that these rules accept, and a faulty replica can leave one in the chain of
proofs for ever. This code runs only once OpenSSL has refused. Its inputs are public, so its timing does not matter.
"""

import hashlib

_P = 2**255 - 19
_ORDER = 2**252 + 27742317777372353535851937790883648493
_D = -121665 * pow(121666, -1, _P) % _P
_SQRT_MINUS_ONE = pow(2, (_P - 1) // 4, _P)
_BASE = bytes.fromhex("58" + "66" * 31)

_Point = tuple[int, int, int, int]  # The extended coordinates X, Y, Z and T of RFC 8032.


def _number(data: bytes) -> int:
    return int.from_bytes(data, "little")


def _decode(encoded: bytes) -> _Point | None:
    """Return the point with an encoding, which need not be canonical."""
    sign, y = divmod(_number(encoded), 2**255)
    u, v = (y * y - 1) % _P, (_D * y * y + 1) % _P
    root = u * pow(u * v, (_P - 5) // 8, _P) % _P
    for x in (root, root * _SQRT_MINUS_ONE % _P):
        if v * x * x % _P == u:
            x = x if x % 2 == sign else -x
            return x, y, 1, x * y
    return None


def _add(p: _Point, q: _Point) -> _Point:
    (x1, y1, z1, t1), (x2, y2, z2, t2) = p, q
    a, b = (y1 - x1) * (y2 - x2) % _P, (y1 + x1) * (y2 + x2) % _P
    c, d = 2 * _D * t1 * t2 % _P, 2 * z1 * z2 % _P
    e, f, g, h = b - a, d - c, d + c, b + a
    return e * f % _P, g * h % _P, f * g % _P, e * h % _P


def _multiply(scalar: int, point: _Point) -> _Point:
    product = (0, 1, 1, 0)
    for bit in f"{scalar:b}":
        product = _add(product, product)
        if bit == "1":
            product = _add(product, point)
    return product


def _has_small_order(point: _Point) -> bool:
    x, y, z, _ = _multiply(8, point)
    return x == 0 and y == z


def is_safe_key(key: bytes) -> bool:
    """Report whether the replicas would accept a key. Anybody can sign for a key of small order."""
    point = _decode(key)
    return point is not None and point[1] < _P and not _has_small_order(point)


def verify_cofactored(key: bytes, signed: bytes, signature: bytes) -> bool:
    """Report whether [8](R + [k]A - [s]B) is the identity, for a signature of 64 bytes."""
    a, b, r, s = _decode(key), _decode(_BASE), _decode(signature[:32]), _number(signature[32:])
    if not (a and b and r) or s >= _ORDER:
        return False
    k = _number(hashlib.sha512(signature[:32] + key + signed).digest()) % _ORDER
    return _has_small_order(_add(r, _add(_multiply(k, a), _multiply(_ORDER - s, b))))
