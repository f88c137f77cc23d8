package rules

// RightsSince is the first version of the rules that has the narrow rights, lets a key revoke itself, and keeps holders
// of the admin right from using up the administrators' client ids and numbers.
const RightsSince = 3

// NarrowRightsTooEarly is the reason for refusing a grant of narrow rights before RightsSince.
const NarrowRightsTooEarly Text = "the rights query, events, history, metrics and backup need rules_version 3: " +
	"raise it with \"pbft member set rules_version=3\", or grant read, which includes them"
