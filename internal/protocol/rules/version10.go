package rules

// OwnClientsSince is the first version of the rules in which an organisation manages the clients whose names end in its
// own, as erp@north does, without a vote.
const OwnClientsSince = 10

// OwnSpacesSince is the first version of the rules in which a cluster can give each organisation a space from its first
// batch, and in which a space's writer can stand for all clients of an organisation.
const OwnSpacesSince = 10

// KVFloorSince is the first version of the rules in which an add of the application kv can count from the floor that
// the last recovery has set.
const KVFloorSince = 10

// ProgramWritesSince is the first version of the rules in which each write of a program is recorded with its author.
const ProgramWritesSince = 10

// BarredTextSince is the first version of the rules whose refusal of a key mentions that a rollback may have barred it.
const BarredTextSince = 10

// KeyBarred takes the place of KeyDisowned, because the state does not say which of the two has happened to a key.
const KeyBarred Text = "this key has revoked itself or was barred in a rollback, so it may have been stolen: " +
	"grant %q to a new key"
