package rules

// KVAtomicSince is the first version of the rules in which the application kv has atomic operations, add and expiry.
const KVAtomicSince = 8

// RetentionsSince is the first version of the rules in which each name has its own retention for idempotency keys, and
// each organisation has a part of their memory reserved.
const RetentionsSince = 8

// The results of operations that concern a name's retention. They are part of version 8, and must never change.
const (
	// RetentionIs states the name's own retention or 0, the cluster's, and how often the name's has been set.
	RetentionIs Text = "retention own=%d cluster=%d changes=%d"

	RetentionMalformed Text = "the operation on a retention is malformed"
	RetentionTooLong   Text = "a retention of %d seconds exceeds the cluster's idempotency_retention of %d seconds: " +
		"choose a shorter one, or have the administrators raise that setting"
	RetentionUnsigned Text = "an operation that sets a retention needs a signature of its own: use \"pbft retention\""
	RetentionChanged  Text = "the retention of %q has been set since this request was made: review it and try again"
	RetentionForeign  Text = "the retention of %q is open only to its own key, to the holder of the admin right who " +
		"manages it, and to the administrators of its organisation"
	RetentionUnknown  Text = "the name %q has never been granted"
	RetentionNameless Text = "clients have no keys in this cluster, so they all share one retention: leave out the name %q"
)
