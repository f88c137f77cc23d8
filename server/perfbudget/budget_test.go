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

	allocations  float64 // allocations is the number of allocations per batch.
	bytes        float64 // bytes is the number of bytes allocated per request.
	instructions float64 // instructions is an upper bound on the user-space instructions per request.
}

// budgets holds the figures for Go 1.26 on 64-bit platforms. Run go test -v to print the current ones.
//
// The instruction counts are only upper bounds, because no hardware counter was available to calibrate them. They come
// from single-stepping through a batch on an amd64 processor with SHA instructions, plus about 15 %. The checkpoint's
// share of execute is estimated from its running time. Time alone is a poor bound, since these paths run up to 14
// instructions per nanosecond. Once a hardware counter is available, replace them with measured figures and remove
// cost.bound.
var budgets = []budget{
	{path: "request", start: newRequestPath, warm: 2, cycle: 16, allocations: 20, bytes: 172, instructions: 1400},
	{path: "proposal", start: newProposalPath, warm: 2, cycle: 16, allocations: 11, bytes: 0.8, instructions: 850},
	{
		path: "order", start: newOrderPath, warm: windowSize, cycle: interval, allocations: 103, bytes: 110,
		instructions: 950,
	},
	{
		path: "execute", start: newExecutePath, warm: 4 * interval, cycle: interval, allocations: 5, bytes: 4.5,
		instructions: 3100,
	},
	{path: "reply", start: newReplyPath, warm: 2, cycle: 16, allocations: 8, bytes: 99, instructions: 1500},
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
	bound  bool    // bound is set if the budget is only an upper bound, so that any smaller figure passes.
}

// check returns an error if the figure is too high, or so low that it could double without exceeding its budget.
func (c cost) check() error {
	most := c.budget*(1+tolerance) + c.slack
	switch {
	case c.figure > most:
		return fmt.Errorf("%s: %.1f, the budget is %g and with its tolerance at most %.1f: find what the change costs, "+
			"or raise the budget in budget_test.go and say why in the commit",
			c.what, c.figure, c.budget, most)
	case !c.bound && c.figure < c.budget/2:
		return fmt.Errorf("%s: %.1f, the budget is %g: lower it in budget_test.go, "+
			"or what was gained here may be lost unseen",
			c.what, c.figure, c.budget)
	}
	return nil
}
