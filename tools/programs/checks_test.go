//go:build linux

package programs

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strconv"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// alarming matches the lines that no replica or command may print.
var alarming = regexp.MustCompile(`(?m)^.*(diverged|split at|replica halts|the core failed|different answer|` +
	`contradicted what was agreed|sent false|is damaged|has a bug|panic|fatal error).*$`)

// checkLogs reads the logs of all runs, because a replica that diverges soon repairs itself by fetching the state.
func (c *consortium) checkLogs() {
	for i, p := range c.Procs {
		if p == nil {
			continue
		}

		log := c.read(c.Path(fmt.Sprintf("replica-%d.log", i)))
		if line := alarming.FindString(log); line != "" {
			c.t.Fatalf("replica %d: %s", i, line)
		}
	}
}

// refuses checks that a call fails for the given reason.
func (c *consortium) refuses(reason string, args ...string) {
	if got := c.submit(exitRefused, rogue, args...); !got.contains(reason) {
		c.t.Fatalf("submit %q gave %+v, want %q", args, got, reason)
	}
}

// counterID is the id under which the honest client numbers its own requests.
const counterID = honest + "/counter"

// A request is one that the honest client has made.
type request struct {
	number string
	source string // source is the program that executed it.
}

// count checks that an ordinary client is served, and that none of its earlier requests was lost or repeated.
func (c *consortium) count() request {
	c.counted++
	number := strconv.Itoa(c.counted)

	if got := c.submit(exitOK, honest, "--client", counterID, "--number", number, "count").stdout; got != number {
		c.t.Fatalf("the counter is %s, want %s", got, number)
	}
	return request{number: number, source: c.active}
}

// checkSource checks that a request's receipt leads an auditor to the program that executed it.
func (c *consortium) checkSource(r request) {
	c.write("receipt.json", c.run(exitOK, "pbft", "receipt", counterID, r.number).stdout)

	if got := c.run(exitOK, "pbft", "program", "show", "--receipt", "receipt.json").stdout; got != r.source {
		c.t.Fatalf("the source for request %s is\n%s\nwant\n%s", r.number, got, r.source)
	}

	// One copy satisfies the command, but a replica that has lost its data must get the source back too.
	path := fmt.Sprintf("/v1/program?sha256=%x", sha256.Sum256([]byte(r.source)))
	for i := range c.Replicas {
		c.await(func() error { return c.Get(c.t.Context(), i, path, new(string)) })
	}
}

type status struct {
	cluster.Status
	Program    struct{ SHA256 string }
	Peers      []struct{ Dissent []struct{ Name string } }
	Checkpoint struct {
		N       int
		AppRoot string `json:"app_root"` // AppRoot is the root of the replica's own state.
	}
}

func (c *consortium) status(i int) (s status) {
	c.await(func() error { return c.Get(c.t.Context(), i, "/v1/status", &s) })
	return s
}

// checkAgreement checks that all replicas are healthy, and have the same state after all that has happened so far.
func (c *consortium) checkAgreement() {
	c.awaitHealth()

	executed := 0
	for i := range c.Replicas {
		executed = max(executed, c.status(i).LastExecuted)
	}
	c.await(func() error {
		c.count() // An idle cluster would not reach the next checkpoint.
		return c.sameStateAfter(executed)
	})

	want := fmt.Sprintf("%x", sha256.Sum256([]byte(c.active)))
	for i := range c.Replicas {
		s := c.status(i)
		if s.Program.SHA256 != want {
			c.t.Fatalf("replica %d runs the program %q, want %s", i, s.Program.SHA256, want)
		}
		for _, peer := range s.Peers {
			if len(peer.Dissent) > 0 {
				c.t.Fatalf("replica %d reports the dissent %v", i, peer.Dissent)
			}
		}
	}
	c.checkLogs()
}

// sameStateAfter returns an error unless every replica has the same state at a stable checkpoint beyond batch n.
func (c *consortium) sameStateAfter(n int) error {
	want := c.status(0).Checkpoint
	if want.N <= n || want.AppRoot == "" {
		return fmt.Errorf("the last checkpoint is %+v, want one after batch %d", want, n)
	}

	for i := range c.Replicas {
		if got := c.status(i).Checkpoint; got != want {
			return fmt.Errorf("replica %d has the checkpoint %+v, want %+v", i, got, want)
		}
	}
	return nil
}

func (c *consortium) awaitHealth() {
	// The command must give up before it is killed, or it would not say what is wrong.
	c.run(exitOK, "pbft", "status", "--wait", "--timeout", (patience / 2).String())
}
