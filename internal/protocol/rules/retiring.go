package rules

// This file holds what version 2 adds to version 1, apart from timers. Its texts must never be reworded.

// RetiringSince is the first version of the rules in which a client can retire its ids.
const RetiringSince = 2

// RetiredPerID is the number of retired client ids that together count as one id in their name's quota. The cluster
// remembers every retired id, so the quota has to bound that memory too.
const RetiredPerID = 1024

// The results of retiring a client id.
const (
	Retired        Text = "retired"
	RetiredButKept Text = "retired, but the id still counts towards its name's limit, as one in every 1024 does"
)
