package rules

import (
	"errors"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// OrderedReadsSince is the first version of the rules in which a request can be ordered as a read.
const OrderedReadsSince = 7

// ErrNoOrderedReads refuses such a request under earlier rules. It never becomes a result.
var ErrNoOrderedReads = errors.New(phrase.NoOrderedReads)

// ChangesSince is the first version of the rules under which a replica stores the changes of each batch. They affect no
// result, but earlier releases cannot read such a history, and this version rules out a return to them.
const ChangesSince = 7
