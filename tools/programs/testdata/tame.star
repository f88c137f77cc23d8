# This is the administrators' remedy. It frees the state, and uses up the timers.

def apply(op):
    if op != "count":
        fail("tamed")
    return increment("count")

def timer(key):
    pass

def upgrade():
    for key, _ in pbft.scan("fill/"):
        pbft.delete(key)
