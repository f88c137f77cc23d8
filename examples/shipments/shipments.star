def text(request, field):
    value = request.get(field)
    if type(value) != "string" or not value:
        fail("the field", field, "must hold text")
    return value

def create(key, request, org):
    if pbft.get(key):
        fail(key, "exists already")
    pbft.put(key, json.encode({"goods": text(request, "goods"), "holder": org}))

def hand_over(key, request, org):
    shipment = json.decode(pbft.get(key) or fail(key, "does not exist"))
    if shipment["holder"] != org:
        fail("only", shipment["holder"], "may hand over", key)

    shipment["holder"] = pbft.organisation_id(text(request, "to")) or fail("the receiver is unknown")
    pbft.put(key, json.encode(shipment))

ACTIONS = {"create": create, "hand_over": hand_over}

def apply(op):
    org = pbft.organisation_id() or fail("the caller belongs to no organisation")
    request = json.decode(op)
    action = ACTIONS.get(text(request, "action")) or fail("the action is unknown")
    action("shipment/" + text(request, "id"), request, org)
