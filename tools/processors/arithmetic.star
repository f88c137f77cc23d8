# This program does the kinds of work in which processors tend to differ, and keeps the results in its state.

WORDS = ["Zürich", "ǅungla", "İzmir", "straße", "Ωμέγα", "東京", "apple", "Apple", "😀"]

def integers(n):
    return [
        [n // 7, n % 7, -n // 7, -n % 7, n // -7, n % -7],
        [n >> 33, -n >> 33, (n & 0xffff) << 40, n ^ ~(n >> 1)],
        [muldiv(n, n >> 3, (1 << 62) + 1), muldiv(-n, 1000000007, 1 << 40)],
    ]

def decimals(n):
    text = pbft.format_decimal(-n, 9)
    return [text, pbft.parse_decimal(text, 9), json.decode(text) < json.decode("-1.5e8")]

def strings(n):
    words = sorted(WORDS, key = lambda word: (n >> len(word)) % 3)    # Ties show whether the sort is stable.
    text = " ".join(words)
    return [text.upper(), text.lower(), text.title(), base64.encode(text), pbft.sha256(text * (n % 50))]

def apply(op):
    n = int(pbft.sha256(op)[:15], 16)
    result = json.encode({
        "previous": pbft.get("digest", ""),
        "integers": integers(n),
        "decimals": decimals(n),
        "strings": strings(n),
        "time": pbft.format_time(pbft.time_us()),
        "seed": pbft.seed(),
        "keys": [key for key, _ in pbft.scan("result/", limit = 5, reverse = n % 2 == 0)],
    })

    pbft.put("digest", pbft.sha256(result))
    pbft.put("result/%x" % n, result)
    pbft.set_timer(op, pbft.time_us() + n % 1000)
    return result

def timer(key):
    pbft.emit("fired", "%s at %d" % (key, pbft.time_us()))
