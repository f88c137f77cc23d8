package rules

import "errors"

// OrderedReadsSince is the first version of the rules in which a request can be ordered as a read.
const OrderedReadsSince = 7

// ErrNoOrderedReads refuses such a request under earlier rules. It never becomes a result.
var ErrNoOrderedReads = errors.New("REQUEST_KIND_READ needs rules_version 7: see docs/upgrade.md")
