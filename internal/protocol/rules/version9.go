package rules

// StrictTurnsSince is the first version of the rules under which the backups insist that the primary orders a small
// group before the later numbers of its client id.
const StrictTurnsSince = 9

// KVExpiringCountersSince is the first version of the rules in which add takes ttl_seconds in the application kv, and
// in which null stands for an optional list or page field that is absent.
const KVExpiringCountersSince = 9

// KVChargedExpirySince is the first version of the rules in which the built-in application kv counts a timer's place in
// the index towards the quota of its space and the limit on the state.
const KVChargedExpirySince = 9

// ChargedSpacesSince is the first version of the rules in which a timer's place in the index counts towards the quota
// of its space, in a program whose language counts it towards the limit on the state.
const ChargedSpacesSince = 9

// SmallResultsSince is the first version of the rules in which the other results of a batch never fail an operation
// whose own result is small.
const SmallResultsSince = 9

// SmallResult is the size up to which a result is small, in bytes. Together with max_batch, it bounds what a batch can
// return beyond its limits on results.
const SmallResult = 4 * kib

// IdleKeysSince is the first version of the rules that extends the reprieve of idempotency keys only if their name has
// room for that, and that allows for the name's pauses when it reports a shortage.
const IdleKeysSince = 9
