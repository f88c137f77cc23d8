//go:build !quick

package perfbudget

import (
	"fmt"
	"testing"
)

// budget is the allowed cost of one path. Each batch has batchSize requests.
type budget struct {
	path  string
	start func(testing.TB) path
	warm  int // warm is the number of batches that the path needs to reach its steady state.
	cycle int // cycle is the number of batches after which its work repeats. One cycle is measured.

	allocations float64 // allocations is the number of allocations per batch.
	bytes       float64 // bytes is the number of bytes allocated per request.
}

// budgets holds the figures for Go 1.26 on 64-bit platforms. Run go test -v to print the current ones.
var budgets = []budget{
	{path: "request", start: newRequestPath, warm: 2, cycle: 16, allocations: 20, bytes: 197},
	{path: "proposal", start: newProposalPath, warm: 2, cycle: 16, allocations: 11, bytes: 0.8},
	{path: "order", start: newOrderPath, warm: windowSize, cycle: interval, allocations: 103, bytes: 110},
	{path: "execute", start: newExecutePath, warm: 4 * interval, cycle: interval, allocations: 7.7, bytes: 6.4},
	{path: "reply", start: newReplyPath, warm: 2, cycle: 16, allocations: 8, bytes: 99},
}

// A figure may exceed its budget by a small margin, because Go's maps are seeded randomly in each run and each version
// of Go allocates a little differently.
const (
	tolerance        = 0.10 // tolerance is a fraction of the budget, and is allowed in addition to the slack.
	slackAllocations = 2    // slackAllocations is in allocations per batch.
	slackBytes       = 0.5  // slackBytes is in bytes per request.
)

// cost is a measured figure with its budget.
type cost struct {
	what   string
	figure float64
	budget float64
	slack  float64 // slack is the allowed excess over the budget, in addition to tolerance.
}

// check returns an error if the figure is too high, or so low that it could double without exceeding its budget.
func (c cost) check() error {
	most := c.budget*(1+tolerance) + c.slack
	switch {
	case c.figure > most:
		return fmt.Errorf("%s: got %.1f, but the budget is %g, or %.1f with its tolerance: find what the change costs, "+
			"or raise the budget in budget_test.go and say why in the commit",
			c.what, c.figure, c.budget, most)
	case c.figure < c.budget/2:
		return fmt.Errorf("%s: got %.1f, far below the budget of %g: lower it in budget_test.go, "+
			"so that the gain cannot be lost unnoticed",
			c.what, c.figure, c.budget)
	}
	return nil
}
