//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A holder is a program with the arguments NAME, KEY and TTL. It signs with NAME.pem, and takes the lock KEY for TTL
// seconds, again and again. It keeps the lock for a moment, and beyond that while the file NAME.keep exists. Each time
// that its check says "held", it prints that word, the fencing number, and the Unix microseconds before and after.
type holder struct {
	*cluster.Process
	name string
}

// commandHolder is the kind of holder that uses pbft lock. The other kinds are the names of fixtures.
const commandHolder = "command"

var (
	holderFixtures = []string{"holder", "holder-python", "holder-typescript"}
	holderKinds    = append(slices.Clone(holderFixtures), commandHolder)
)

const (
	// lockTTL is the least that the default settings allow.
	lockTTL = 19500 * time.Millisecond
	// lockSafeTime is how much of that a holder counts on. It renews the lock after a third of this time.
	lockSafeTime = 7250 * time.Millisecond
)

// commandLoop is the holder that uses pbft lock. Its job counts as holding the lock for as long as it is alive, and
// does not go willingly.
const commandLoop = `
job='trap "" TERM; checks=0
while [ $((checks += 1)) -le 10 ] || [ -e "$0.keep" ]; do
	now=$(date +%s%6N) && echo "held $PBFT_FENCE $now $now"; sleep 0.05
done'
while :; do "$0" --key "$1.pem" lock --ttl "$3s" "$2" -- sh -c "$job" "$1"; sleep 1; done`

// startHolder grants a name, and starts a holder of the given kind under it.
func (c *trial) startHolder(ctx context.Context, kind, name, key string) (*holder, error) {
	if err := c.Grant(ctx, name); err != nil {
		return nil, err
	}

	cmd := c.Command(kind, name, key, fmt.Sprint(lockTTL.Seconds()))
	if kind == commandHolder {
		cmd = exec.Command("sh", slices.Concat([]string{"-c", commandLoop, c.Programs["pbft"]}, cmd.Args[1:])...)
		cmd.Dir = c.Dir
	}
	p, err := c.Spawn(cluster.Clients, name, cmd)
	return &holder{Process: p, name: name}, err
}

// signal signals the holder's process group. That includes pbft lock, but not its job.
func (h *holder) signal(s syscall.Signal) { _ = syscall.Kill(-h.Cmd.Process.Pid, s) }

func killHolders(all *[]*holder) {
	for _, h := range *all {
		h.signal(syscall.SIGKILL)
	}
}

// A tenure is the time in which one holder had the lock. Its checks certainly said so from start to end.
type tenure struct {
	holder     string
	fence      int64
	start, end time.Time
}

// tenures returns what the holders have reported so far, in the order of the fencing numbers.
func tenures(holders ...*holder) (all []tenure) {
	for _, h := range holders {
		all = append(all, parseTenures(h.name, h.Log())...)
	}
	slices.SortStableFunc(all, func(a, b tenure) int { return cmp.Compare(a.fence, b.fence) })
	return all
}

func parseTenures(holder, log string) (all []tenure) {
	for line := range strings.Lines(log) {
		var fence, before, after int64
		if _, err := fmt.Sscanf(line, "held %d %d %d", &fence, &before, &after); err != nil || line[len(line)-1] != '\n' {
			continue
		}

		if len(all) == 0 || all[len(all)-1].fence != fence {
			all = append(all, tenure{holder: holder, fence: fence, start: time.UnixMicro(after)})
		}
		all[len(all)-1].end = time.UnixMicro(before)
	}
	return all
}

// checkTenures returns a failure for each tenure that has not begun after all those with lower numbers have ended.
func checkTenures(all []tenure) (failures []string) {
	for i := 1; i < len(all); i++ {
		last := slices.MaxFunc(all[:i], func(a, b tenure) int { return a.end.Compare(b.end) })
		switch next := all[i]; {
		case next.fence == all[i-1].fence:
			failures = append(failures, fmt.Sprintf("%s and %s both got the fencing number %d",
				all[i-1].holder, next.holder, next.fence))
		case next.start.Before(last.end):
			failures = append(failures, fmt.Sprintf("%s still held the number %d for %v after %s had got %d",
				last.holder, last.fence, last.end.Sub(next.start), next.holder, next.fence))
		}
	}
	return failures
}

// awaitTenure waits until a holder has begun a tenure since a given time, and returns it.
func awaitTenure(ctx context.Context, since time.Time, holders ...*holder) (found tenure, err error) {
	err = cluster.Poll(ctx, pollEvery/2, 2*time.Minute, func() (missing string, _ error) {
		all := tenures(holders...)
		i := slices.IndexFunc(all, func(t tenure) bool { return t.start.After(since) })
		if i < 0 {
			return holders[0].name + " and any rivals are still waiting for the lock", holders[0].Check()
		}
		found = all[i]
		return "", nil
	})
	return found, err
}

// keep makes a holder keep the lock when it next has it, and waits for that. The returned function lets it go.
func (c *trial) keep(ctx context.Context, h *holder) (letGo func(), err error) {
	file := c.Path(h.name + ".keep")
	if err := os.WriteFile(file, nil, 0o644); err != nil {
		return nil, err
	}

	since := time.Now()
	err = cluster.Poll(ctx, pollEvery/2, 2*time.Minute, func() (missing string, _ error) {
		// A second is more than any holder takes to notice the file.
		var kept tenure
		if all := tenures(h); len(all) > 0 {
			kept = all[len(all)-1]
		}
		if kept.end.Sub(kept.start) < time.Second || kept.end.Before(since) {
			return h.name + " is still waiting for the lock", h.Check()
		}
		return "", nil
	})
	return func() { _ = os.Remove(file) }, err
}
