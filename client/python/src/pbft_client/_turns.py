"""Keeps an endpoint from holding a client back with answers that are valid, but useless."""

from ._transport import Endpoint


class Turns:
    """The endpoints that have lost their turn in a series of calls, such as those for the pages of a feed.

    A correct endpoint may give a useless answer too, so this proves no fault, and does not affect any other calls.
    """

    def __init__(self) -> None:
        self._asked: list[str] = []
        self._passed: list[str] = []

    def order(self, ranked: list[Endpoint], faulty: int) -> list[Endpoint]:
        """Put those last that have most recently lost their turn, but only as many as may be faulty."""
        self._passed = self._passed[-faulty:] if faulty else []
        places = {name: place for place, name in enumerate(self._passed)}
        return sorted(ranked, key=lambda endpoint: places.get(endpoint.name, -1))

    def answered(self, asked: list[Endpoint]) -> None:
        """Record the endpoints that a call has asked. The last one has given the answer."""
        self._asked = [endpoint.name for endpoint in asked]

    def useless(self) -> None:
        """Pass the turn on, because the last answer has led nowhere."""
        for name in self._asked:
            self._passed = [*(other for other in self._passed if other != name), name]
        self._asked = []

    def useful(self) -> None:
        """Return to the usual order, because the client has made progress."""
        self._asked = []
        self._passed = []
