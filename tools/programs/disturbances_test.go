//go:build linux

package programs

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

func (c *consortium) killAll() {
	for _, p := range c.Procs {
		p.Kill()
	}
}

func (c *consortium) stop(i int) {
	c.must(c.Procs[i].Signal(syscall.SIGTERM))
	c.must(c.Procs[i].Wait(c.t.Context(), patience))
}

// crashAll makes the replicas execute their logs again, and compare the results with those that they gave before.
func (c *consortium) crashAll() {
	c.killAll()
	c.startAll()
}

func (c *consortium) crashPrimary() {
	primary := c.status(0).Primary
	c.Procs[primary].Kill()
	c.count()
	c.start(primary)
}

// loseDisk waits until the empty replica votes again, which it must achieve while the timers keep the others busy.
func (c *consortium) loseDisk() {
	const victim = 2

	c.Procs[victim].Kill()
	c.must(os.RemoveAll(c.Data(victim)))
	c.start(victim)
	c.awaitHealth()
}

// restore takes a backup, destroys all data, and has the operators restore the backup jointly. One of them misses
// the vote, so that its replica has to fetch the state. After a lost disk, it may execute the whole history instead.
func (c *consortium) restore() {
	c.run(exitOK, "pbft", "backup", "--history", "state.pbft")
	c.killAll()
	c.must(os.RemoveAll(c.Path("data")))
	c.handOutConfig()

	id := c.find(`--id ([0-9a-f]+)`, c.vote(0, "restore", "state.pbft"))
	c.vote(1, "restore", "state.pbft", "--id", id)
	c.vote(2, "restore", "state.pbft", "--id", id)
	c.finish(0, 1, 2)
}

// seal stops the replicas gracefully, so the new state is built from the effects that they have recorded.
func (c *consortium) seal() {
	c.awaitHealth()
	c.stop(0)
	c.count() // This ensures that the votes differ.
	for i := 1; i < c.Replicas; i++ {
		c.stop(i)
	}
	c.handOutConfig()

	var reached []int
	var states []string
	for i := range c.Replicas {
		report := c.vote(i, "seal")
		n, err := strconv.Atoi(c.find(`contains the batches up to (\d+)`, report))
		c.must(err)
		reached = append(reached, n)
		states = append(states, c.find(`with state (\w+)`, report))
	}

	// The timers never let the cluster stand still, so those who stopped earlier borrow the most advanced data.
	ahead := slices.Index(reached, slices.Max(reached))
	c.must(os.CopyFS(c.Path("copy"), os.DirFS(c.Data(ahead))))

	// A vote for a copy is for a rollback, so everybody votes again, with the same time.
	rollback := "--rollback=" + time.Now().UTC().Format(time.RFC3339)
	for i := range c.Replicas {
		if states[i] == states[ahead] {
			c.vote(i, "seal", rollback)
		} else {
			c.vote(i, "seal", "copy", "--borrowed", rollback)
		}
	}
	c.finish(0, 1, 2, 3)
}

// find returns what the pattern's first group matches in a command's report.
func (c *consortium) find(pattern, report string) string {
	match := regexp.MustCompile(pattern).FindStringSubmatch(report)
	if match == nil {
		c.t.Fatalf("the report lacks %q:\n%s", pattern, report)
	}
	return match[1]
}

// handOutConfig gives each operator a configuration file of their own, because a recovery rewrites it.
func (c *consortium) handOutConfig() {
	for i := range c.Replicas {
		c.write(configOf(i), c.read(c.Path("pbft.yaml")))
	}
}

func configOf(i int) string { return fmt.Sprintf("operator-%d.yaml", i) }
func voteOf(i int) string   { return fmt.Sprintf("operator-%d.vote", i) }

// flagsOf returns the flags that select the configuration and the replica of operator i.
func flagsOf(i int) []string { return []string{"-c", configOf(i), "-i", strconv.Itoa(i)} }

// recoverAs runs "pbftd recover" as the operator of replica i.
func (c *consortium) recoverAs(i int, args ...string) output {
	return c.run(exitOK, "pbftd", slices.Concat([]string{"recover"}, args, flagsOf(i))...)
}

// vote saves an operator's vote for a recovery, and returns the command's report.
func (c *consortium) vote(i int, args ...string) string {
	printed := c.recoverAs(i, args...)
	c.write(voteOf(i), printed.stdout)
	return printed.stderr
}

// finish completes a recovery with the votes of the given operators, and starts the replicas.
func (c *consortium) finish(voters ...int) {
	args := []string{"finish"}
	for _, i := range voters {
		args = append(args, voteOf(i))
	}

	for i := range c.Replicas {
		if slices.Contains(voters, i) {
			c.recoverAs(i, args...)
		} else {
			c.recoverAs(i, append(args, "--fetch")...)
		}
	}

	c.write("pbft.yaml", c.read(c.Path(configOf(0))))
	c.startAll()
}

// startFlood keeps enough endless loops in flight to fill two batches. The program treats any unknown operation as one.
func (c *consortium) startFlood() {
	c.awaitTicks(renewingTimers + 1) // By then, every timer has failed or renewed itself, and the next round has begun.
	before := c.status(0).Requests

	bench := c.Command("pbft", "--key", rogue+".pem", "bench", "--outstanding", "512", "--duration", "1h")
	var err error
	c.flood, err = c.Spawn(cluster.Clients, "flood", bench)
	c.must(err)

	c.await(func() error {
		c.must(c.flood.Check())
		if c.status(0).Requests < before+64 {
			return errors.New("the flood has not begun")
		}
		return nil
	})
}

// stopFlood ends the flood, if there is one, and checks that it has lasted until now.
func (c *consortium) stopFlood() {
	if c.flood == nil {
		return
	}

	c.must(c.flood.Check())
	c.flood.Kill()
	c.flood = nil
}
