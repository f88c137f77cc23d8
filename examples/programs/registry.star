def apply(op):
    name, address = op.split(" ")
    old = pbft.get(name)
    if old and json.decode(old)["owner"] != pbft.caller():
        fail(name, "is taken")
    pbft.put(name, json.encode({"owner": pbft.caller(), "address": address}))
