package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pbft-go/pbft/internal/longtest"
)

// This file exceeds those limits of the applications that take a long wait, a chosen batch or a cluster of their own.

func TestRealProcessesKeepTheLimitsOfTheirApplications(t *testing.T) {
	if !longtest.Enabled() {
		t.Skip("this test needs several clusters and over a minute; run: make long")
	}
	l := newLab(t)
	run := func(t *testing.T, l *lab, all ...excess) {
		for _, e := range all {
			t.Run(e.row, func(t *testing.T) { e.try(t, l, l.ports["public0"]) })
		}
	}
	t.Run("batches", func(t *testing.T) {
		l := l.withApplication(t, "etcd", 3)
		c := &batchComposer{faultyPrimary: (&trial{T: t, lab: l}).as("bob", "public0").playPrimary()}
		run(t, l,
			excess{"work of a name", "bob", "^1 of 0, 1 of 64, 3906 of 0, 94 of 64, 1 of 0$", c.exceedsANamesWork},
			excess{"ceiling of a batch", "bob", "^2000000 units, then error 64$", c.exceedsTheCeiling},
			excess{"exempt keep-alives", "bob", "^1 of 0, 1 of 64, 4096 of 0, 4 of 64$", c.exceedsTheKeepAlives},
			excess{"leases of a page", "bob", "^50000 false, 50000 true, 1 false$", c.exceedsAPageOfLeases})
	})
	t.Run("batches with spaces", func(t *testing.T) {
		x := (&trial{T: t, lab: l.withApplication(t, "etcd", 3)}).as("bob", "public0")
		output(t, x.command("pbft space set a/ --write carol --quota 1MiB"))
		c := &batchComposer{faultyPrimary: x.playPrimary()}
		run(t, x.lab, excess{"work of a name", "bob", "^1 of 0, 1 of 64, 3906 of 0, 95 of 64$", c.exceedsANamesWork})
	})
	t.Run("buckets", func(t *testing.T) {
		run(t, l.withApplication(t, "kv", 3, "max_batch_bytes: 4 MiB", "status_budget: 4 MiB"),
			excess{"rations", "bob", "^rationed$", exceedsTheRationsOfABucket})
	})
	t.Run("older rules", func(t *testing.T) {
		run(t, l.withApplication(t, "etcd", 2),
			excess{"transactions", "bob", "^errors 0 5 0 66 0 66$", exceedsOlderTransactions},
			excess{"keys", "bob", "^errors 70 0 68 67 68 0$", exceedsOlderKeyCounts},
			excess{"bytes", "bob", "^errors 70 0 69$", exceedsOlderSizes})
	})

	var waiting sync.WaitGroup // The remaining clusters spend most of their time waiting for the clock.
	defer waiting.Wait()
	background := func(name string, f func(*testing.T)) { waiting.Go(func() { t.Run(name, f) }) }
	background("store", func(t *testing.T) {
		run(t, l.withApplication(t, "etcd", 3),
			excess{"time of a sender", "bob", `^\[1 2 3 4\]$`, postdatesLeases},
			excess{"sweep under writes", "bob", `^\[2000 1000\]$`, sweepsUnderWrites},
			excess{"size of a run", "bob", "^1024 and 8$", deletesMoreThanARun})
	})
	background("nearly full", func(t *testing.T) {
		run(t, l.withApplication(t, "etcd", 3, "max_state_bytes: 8 MiB"),
			excess{"three quarters", "bob", "^swept after 9 s$", sweepsAtSize(8*mib*3/4, 9)},
			excess{"four fifths", "bob", "^swept within 5 s$", sweepsAtSize(8*mib*4/5, 5)},
			excess{"share of the history", "bob", "^errors 0 0 0 9 0 0$", overwritesInANearlyFullStore},
			excess{"seven eighths", "bob", "^errors 0 9 0$", putsIntoTheLastEighth})
	})
	t.Run("proxy", func(t *testing.T) {
		(&trial{T: t, lab: l}).as("proxy", "public0").succeeds(putsOfFallingValues())
		run(t, l,
			excess{"candidates", "proxy", "^10001 pairs, 0 pairs and a bound, errors 0 65$", ranksTooManyCandidates},
			excess{"lanes", "proxy", `^\[61 3 1\]$`, overfillsTheProxysLanes},
			excess{"slow uplink", "proxy", "^adapted$", overloadsTheProxysUplink},
			excess{"long reads in progress", "proxy", "^4 long, 4 stepwise$", startsTooManyLongReads},
			excess{"time of a long read", "proxy", `^refused \[false true\]$`, outlastsALongRead})
	})
}

// withApplication starts another cluster with l's programs. It has no proxies, so it orders only what the trials send.
func (l *lab) withApplication(t *testing.T, app string, rules int, settings ...string) *lab {
	other := &lab{dir: t.TempDir(), began: l.began}
	for _, program := range []string{"pbft", "pbftd"} {
		must(0, os.Symlink(filepath.Join(l.dir, program), filepath.Join(other.dir, program)))
	}
	settings = append(settings, fmt.Sprint("rules_version: ", rules), "view_change_timeout: 60", "ckpt_interval: 16")
	other.startCluster(t, app, strings.Join(settings, "\n"))
	for _, name := range []string{"bob", "carol", "dave"} {
		other.addKey(t, name, 1000)
	}
	return other
}
