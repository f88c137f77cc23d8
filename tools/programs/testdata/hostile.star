# This program serves one honest operation, "count". Calls that are going to fail first spoil that counter, so the
# honest client notices if one of them is not undone.

LARGE = "x" * 102400

def spoil():
    pbft.put("count", "spoilt")

def spin():
    while True:
        pass

def recurse(_ = None):
    return [[sorted([1], key = recurse) for a in [1]] for b in [1]]

def double():
    text = "x"
    while True:
        text += text

def tree():
    value = []
    for _ in range(90):
        value = [value, value]
    return value

def cycle():
    value = []
    value.append(value)
    return value

def shout():
    while True:
        print("a replica that logs this must use no more fuel than the others")

def odd_bytes():
    for key in ["", "\x00", hex.decode("ff") * 256, "Pa", "Pw"]:  # The engine keeps its programs under the last two.
        pbft.put(key, key)
        pbft.set_timer(key, -1)
        pbft.emit(key, key)

CONSTANT = []

FAILING = {
    "spin": spin,
    "recurse": recurse,
    "double": double,
    "repeat": lambda: [0] * (1 << 62),
    "tree": tree,
    "cycle": cycle,
    "shout": shout,
    "remember": lambda: CONSTANT.append(1),
    "huge key": lambda: pbft.put(LARGE, ""),
    "huge value": lambda: pbft.put("large", LARGE * 10),
    "huge result": lambda: LARGE * 10,
    "huge error": lambda: fail(LARGE * 10),
    "endless events": lambda: [pbft.emit("noise", "") for _ in range(1 << 62)],
    "endless timers": lambda: [pbft.set_timer(str(i), 0) for i in range(1 << 62)],
    "forged event": lambda: pbft.emit("program/replaced", ""),
}

OTHERS = {
    "count": lambda: increment("count"),
    "ticks": lambda: pbft.get("ticks"),
    "grow": lambda: pbft.put("ticks", "0" + pbft.get("ticks")),
    "large value": lambda: pbft.put("large", LARGE),
    "large event": lambda: pbft.emit("large", LARGE),
    "large result": lambda: LARGE,
    "odd bytes": odd_bytes,
    "only spin": spin,
    "only recurse": recurse,
}

def apply(op):
    if op in OTHERS:
        return OTHERS[op]()

    spoil()
    return FAILING.get(op, spin)()

def timer(key):
    if key.endswith("renew"):
        for _ in range(50000):  # This uses most of the fuel.
            pass
        increment("ticks")
        pbft.set_timer(key, 0)
    elif key.endswith("spin"):
        spoil()
        spin()
    elif key.endswith("fail"):
        spoil()
        fail(hex.decode("ff") * 10000)
