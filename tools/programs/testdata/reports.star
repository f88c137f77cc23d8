# Two of these timers emit a large report and set themselves again at once. The third always fails.

def apply(op):
    if op == "ticks":
        return int(pbft.get("ticks", "0"))
    return increment("count")

def timer(key):
    if key == "broken":
        fail("no such account")
    increment("ticks")
    pbft.emit("report", "account,balance\n" * 6000)
    pbft.set_timer(key, 0)

def upgrade():
    for key in ["broken", "north", "south"]:
        pbft.set_timer(key, 0)
