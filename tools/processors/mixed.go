//go:build linux

package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	// patience turns a hang into a failure. Emulated programs are about ten times slower than native ones.
	patience = 3 * time.Minute

	checkpointInterval = 10
)

// A mixed cluster has replicas on two kinds of processor.
type mixed struct {
	*cluster.Cluster
	processors [2]processor
	swaps      int // swaps counts how often the replicas have changed processors.

	writes int
	digest string // digest is the SHA-256 of the latest result, which the program keeps in its state.
}

// own returns the processor that replica i runs on.
func (c *mixed) own(i int) processor { return c.processors[(i+c.swaps)%2] }

// start starts the given replicas, and waits until the cluster is healthy and every replica has the whole history.
func (c *mixed) start(ctx context.Context, replicas ...int) error {
	for _, i := range replicas {
		c.Programs = c.own(i).programs
		if err := c.StartReplica(i); err != nil {
			return err
		}
	}

	if err := c.AwaitReady(ctx); err != nil {
		return err
	}
	_, err := c.run(ctx, c.processors[0], "pbft", "status", "--wait", "--timeout", patience.String())
	return err
}

// killAll ends the replicas without letting them save their state, so that their next start replays their logs.
func (c *mixed) killAll() {
	for _, p := range c.Procs {
		p.Kill()
	}
}

// run runs a command on a processor, and returns its output.
func (c *mixed) run(ctx context.Context, on processor, program string, args ...string) (string, error) {
	cmd := exec.Command(on.programs[program], args...)
	cmd.Dir = c.Dir
	p, err := c.Spawn(cluster.Clients, "", cmd)
	if err != nil {
		return "", err
	}

	err = p.Wait(ctx, 2*patience)
	return p.Stdout.String(), err
}

// work calls the program until a checkpoint is due, and waits until every replica has its certificate. That needs the
// signatures of both processors, and covers the state and every result and event so far.
func (c *mixed) work(ctx context.Context) error {
	// The emulated client is slow to start, so it makes only the first call.
	if err := c.write(ctx, c.processors[1]); err != nil {
		return err
	}
	before, err := c.progress(ctx, 0)
	if err != nil {
		return err
	}
	for range checkpointInterval + 1 {
		if err := c.write(ctx, c.processors[0]); err != nil {
			return err
		}
	}

	err = cluster.Poll(ctx, time.Second, patience, func() (string, error) {
		for i := range c.Procs {
			if now, err := c.progress(ctx, i); err != nil || now.Certified <= before.Executed {
				return fmt.Sprintf("replica %d has no checkpoint after batch %d (%v)", i, before.Executed, err), c.checkLogs()
			}
		}
		return "", nil
	})
	if err != nil {
		return err
	}
	return c.checkHistory(ctx)
}

// progress is the part of a replica's status that says how far it has come.
type progress struct {
	Executed  uint64 `json:"last_executed"`
	Certified uint64 `json:"low_watermark"`
}

func (c *mixed) progress(ctx context.Context, i int) (p progress, err error) {
	err = c.Get(ctx, i, "/v1/status", &p)
	return p, err
}

// write calls the program once, and checks that its state has survived everything since the previous call.
func (c *mixed) write(ctx context.Context, client processor) error {
	c.writes++
	op := fmt.Sprint("call ", c.writes)
	result, err := c.run(ctx, client, "pbft", "submit", "--timeout", patience.String(), "--idempotency-key", op, op)
	if err != nil {
		return err
	}

	var state struct{ Previous string }
	if err := json.Unmarshal([]byte(result), &state); err != nil {
		return fmt.Errorf("the result of %s is %.200q: %w", op, result, err)
	}
	if state.Previous != c.digest {
		return fmt.Errorf("%s found the digest %q in the state, but the previous call left %q", op, state.Previous, c.digest)
	}

	c.digest = fmt.Sprintf("%x", sha256.Sum256([]byte(result)))
	return nil
}

// checkHistory checks that the confirmed history still has every call, from before the restores too.
func (c *mixed) checkHistory(ctx context.Context) error {
	lines, err := c.run(ctx, c.processors[0], "pbft", "dump", "--json")
	if calls := strings.Count(lines, `"op":"call `); err == nil && calls != c.writes {
		err = fmt.Errorf("the history has %d calls, want %d", calls, c.writes)
	}
	return err
}

// disagreement matches what a replica logs if its state, or a peer's message, is not what was agreed.
var disagreement = regexp.MustCompile(`(?m)^.*(level=ERROR|diverged|split at|contradict|sent false).*$`)

// checkLogs is needed because a replica that diverges soon repairs itself by fetching the state.
func (c *mixed) checkLogs() error {
	for i, p := range c.Procs {
		if line := disagreement.FindString(p.Log()); line != "" {
			return fmt.Errorf("replica %d on %s logged: %s", i, c.own(i).name, line)
		}
	}
	return nil
}
