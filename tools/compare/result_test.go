//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"
)

// measured returns a result with the given throughputs, one pair for each round.
func measured(name string, rounds ...[2]float64) *result {
	r := &result{shape: shape{Name: name}}
	for _, round := range rounds {
		for system, v := range round {
			f := &figures{Requests: uint64(v), Throughput: v}
			f.Latency.P50, f.Latency.P99, f.CPU.Total, f.CPU.Primary = 1e6/v, 2e6/v, 3e6/v, 1.2e6/v
			f.CPU.Replicas = 2.4e6 / v
			r.Rounds[system] = append(r.Rounds[system], f)
		}
	}
	return r
}

func TestRatiosAreComputedWithinEachRound(t *testing.T) {
	r := measured("x", [2]float64{100, 200}, [2]float64{900, 300}, [2]float64{50, 50})
	if got, want := r.ratio(throughput), (ratio{1, 0.5, 3}); got != want {
		t.Errorf("got %v, want %v", got, want)
	}
	if got, want := r.ratio(p50).String(), "1.00 (0.33-2.00)"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func results() []*result {
	some := measured("200 puts, 200 connections", [2]float64{4000, 5000}, [2]float64{6000, 3000})
	some.Rounds[1][1].Errors, some.Rounds[1][1].ErrorTexts = 3, map[string]int{"too many requests": 3}
	return []*result{
		measured("1 put", [2]float64{500, 800}, [2]float64{500, 800}), some,
	}
}

func TestTable(t *testing.T) {
	all := results()
	all[1].Name = "200 puts"
	all[1].Rounds[0][0].CPU.Proxy = 50
	all[1].Rounds[0][1].CPU.Proxy = 70

	got := string(table(&options{rounds: 2, duration: time.Second}, all))
	got = got[strings.Index(got, "\nIN FLIGHT"):]
	want := `
IN FLIGHT  SYSTEM  REQUESTS/S  P50   P99   CPU     PROXY  NODES   PRIMARY  RATIO OF REQUESTS/S  RATIO OF P50
1 put      pbft    500         2.00  4.00  6000.0  -      4800.0  2400.0   0.62 (0.62-0.62)     1.60 (1.60-1.60)
           etcd    800         1.25  2.50  3750.0  -      3000.0  1500.0
200 puts   pbft    5000        0.21  0.42  625.0   60.0   500.0   250.0    1.40 (0.80-2.00)     0.88 (0.50-1.25)
           etcd    4000        0.27  0.53  800.0   -      640.0   320.0

200 puts, etcd, round 2: 3 requests failed: map[too many requests:3]
`
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestReportHasAllFigures(t *testing.T) {
	text, err := report(&options{rounds: 2, duration: time.Second}, results(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	var got struct {
		Loads []struct {
			Name    string
			Systems map[string]struct{ Rounds []figures }
		}
	}
	if err := json.Unmarshal(text, &got); err != nil {
		t.Fatal(err)
	}
	if len(got.Loads) != 2 || got.Loads[1].Systems["etcd"].Rounds[1].Errors != 3 {
		t.Errorf("got the report %s, want two loads, with 3 errors in etcd's second round of the second", text)
	}
}

func TestCometBFTIsNeverLabelledAsEtcd(t *testing.T) {
	r := measured("x", [2]float64{500, 20})
	r.Comet = true
	text := table(&options{rounds: 1}, []*result{r})
	if bytes.Contains(text, []byte("etcd")) || !bytes.Contains(text, []byte("cometbft")) {
		t.Errorf("got\n%s\nwant cometbft in place of etcd", text)
	}
}
