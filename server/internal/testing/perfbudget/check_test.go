//go:build !quick

package perfbudget

import (
	"strings"
	"testing"
)

func TestAFigureFailsAboveItsBudgetAndFarBelowIt(t *testing.T) {
	const above, below = "raise the budget", "lower it"
	for _, c := range []struct {
		name string
		cost
		want string // want is a part of the expected error, or "" if none is expected.
	}{
		{"at the budget", cost{figure: 100, budget: 100, slack: 2}, ""},
		{"at the tolerance", cost{figure: 112, budget: 100, slack: 2}, ""},
		{"above the tolerance", cost{figure: 112.5, budget: 100, slack: 2}, above},
		{"twice the budget", cost{figure: 200, budget: 100, slack: 2}, above},
		{"half the budget", cost{figure: 50, budget: 100, slack: 2}, ""},
		{"below half the budget", cost{figure: 49, budget: 100, slack: 2}, below},
		{"no cost, with a budget", cost{figure: 0, budget: 1, slack: 2}, below},
		{"no cost and no budget", cost{figure: 0, budget: 0, slack: 2}, ""},
		{"within the slack of a zero budget", cost{figure: 2, budget: 0, slack: 2}, ""},
		{"beyond the slack of a zero budget", cost{figure: 3, budget: 0, slack: 2}, above},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.what = "allocations"
			err := c.check()
			switch {
			case c.want == "" && err != nil:
				t.Errorf("got error %q, want none", err)
			case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) ||
				!strings.HasPrefix(err.Error(), "allocations: ")):
				t.Errorf("got error %v, want an error about allocations that contains %q", err, c.want)
			}
		})
	}
}
