# This migration follows hostile.star. It emits megabytes of events, sets 300 timers that renew themselves and 300 that
# fail, and then fills the state to its last byte.

MAX_STATE_BYTES = 1 << 20
ENTRY_OVERHEAD = 8
TIMER_BYTES = 8
INDEX_BYTES = 96  # The index of timers also holds a second copy of each key.

def upgrade():
    for _ in range(20):
        pbft.emit("large", LARGE)

    room = MAX_STATE_BYTES
    for i, kind in enumerate(["renew", "spin", "renew", "fail"] * 150):
        key = "%03d %s" % (i, kind)
        pbft.set_timer(key, 0)
        room -= ENTRY_OVERHEAD + 2 * len(key) + TIMER_BYTES + INDEX_BYTES

    increment("ticks")
    fillers = ["fill/%d" % i for i in range(11)]
    for key in fillers:
        pbft.put(key, "")
    for key, value in pbft.scan():
        room -= ENTRY_OVERHEAD + len(key) + len(value)

    for key in fillers:
        value = LARGE[:room]
        pbft.put(key, value)
        room -= len(value)
