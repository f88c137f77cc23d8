# Every program begins with this part. A counter has a fixed width, so it can change in a full state.

def increment(key):
    n = int(pbft.get(key, "0")) + 1
    pbft.put(key, "%012d" % n)
    return n
