//go:build linux

package main

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

func TestADebtLastsOnlyWhileWorkWaitsAndNothingIsExecuted(t *testing.T) {
	var d debt
	at := func(seconds int) time.Time { return time.Unix(int64(seconds), 0) }

	for _, c := range []struct {
		what           string
		status         cluster.Status
		asked, arrived int
		want           time.Duration
	}{
		{what: "an idle replica", asked: 1, arrived: 1},
		{what: "a request, in a late answer", status: cluster.Status{Pending: 1}, asked: 20, arrived: 30},
		{what: "another late answer", status: cluster.Status{Pending: 1}, asked: 32, arrived: 60, want: 2 * time.Second},
		{what: "a committed batch", status: cluster.Status{LastCommitted: 2}, asked: 61, arrived: 61, want: 31 * time.Second},
		{what: "progress", status: cluster.Status{LastCommitted: 2, LastExecuted: 1}, asked: 62, arrived: 62},
		{what: "no more work", status: cluster.Status{LastCommitted: 1, LastExecuted: 1}, asked: 70, arrived: 70},
		{what: "new work", status: cluster.Status{LastCommitted: 2, LastExecuted: 1}, asked: 80, arrived: 80},
	} {
		if got := d.update(&c.status, at(c.asked), at(c.arrived)); got != c.want {
			t.Errorf("after %s, the debt has lasted %v, want %v", c.what, got, c.want)
		}
	}
}
