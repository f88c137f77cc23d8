//go:build linux

package main

import (
	"strings"
	"testing"
	"time"
)

func TestTheTableOfSitesHasTheMediansOfBothSitesInACell(t *testing.T) {
	visitorWith := func(name string, latencies []float64, rate float64) *visitor {
		v := &visitor{column: column{name: name}, samples: map[string][]float64{}}
		for _, r := range rows {
			v.samples[r.name] = latencies
			if r.rate {
				v.samples[r.name] = []float64{rate}
			}
		}
		return v
	}

	got := sitesTable([]*visitor{
		visitorWith("Go", []float64{9, 4.04, 4}, 944), visitorWith("Go", []float64{6.16}, 996),
		visitorWith("etcd", []float64{2}, 2051), visitorWith("etcd", []float64{10}, 70),
	})
	for _, want := range []string{
		"| call | Go | etcd |\n| --- | --- | --- |\n",
		"\n| a put | 4.0 / 6.2 | 2.0 / 10.0 |\n",
		"\n| puts/s, 200 callers | 940 / 1,000 | 2,050 / 70 |\n",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the table lacks %q:\n%s", want, got)
		}
	}
}

func TestOnlySelectsColumnsBetweenSites(t *testing.T) {
	for only, valid := range map[string]bool{"": true, "curl": true, "200 puts": false} {
		o := options{rounds: 1, duration: time.Second, tls: true, wan: true, only: only}
		if err := o.check(nil); (err == nil) != valid {
			t.Errorf("--wan --only %q: got the error %v", only, err)
		}
	}
}
