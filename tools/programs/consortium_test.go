//go:build linux

package programs

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// patience turns a hang into a failure.
const patience = 5 * time.Minute

const (
	exitOK      = 0
	exitRefused = 8
	exitWaiting = 10
)

const (
	honest    = "honest" // This client expects to be served.
	rogue     = "rogue"  // This one makes the calls that run away.
	secondKey = "second/admin.pem"
)

// A consortium is a cluster with its operators, administrators and clients. Its methods end the test if they fail.
type consortium struct {
	*cluster.Cluster
	t *testing.T

	active  string           // active is the source that should be in force.
	counted int              // counted is the value that the honest client's counter should have.
	flood   *cluster.Process // flood is nil unless one is under way.
}

func newConsortium(t *testing.T) *consortium {
	c := prepareConsortium(t)
	c.open()
	return c
}

// prepareConsortium creates a cluster with the given additional settings, but does not start it.
func prepareConsortium(t *testing.T, settings ...string) *consortium {
	c := &consortium{t: t}
	programs, err := cluster.Source{Prebuilt: os.Getenv("PBFT_BIN")}.Programs(t.Context(), t.TempDir(), "pbft", "pbftd")
	c.must(err)

	options := cluster.Options{Dir: t.ArtifactDir(), Programs: programs, StartLimit: patience}
	c.Cluster, err = cluster.New(t.Context(), options)
	c.must(err)
	c.Procs = make([]*cluster.Process, c.Replicas)
	t.Cleanup(func() {
		c.Close()
		c.checkLogs()
	})

	c.configure(settings)
	return c
}

// open starts the replicas, and grants the clients their rights.
func (c *consortium) open() {
	c.startAll()
	for _, name := range []string{honest, rogue} {
		c.decide(exitOK, "grant", name, "--key-file", name+".pem", "--rights", "submit,read")
	}
}

// configure creates the files of a cluster in which both administrators must approve each change.
func (c *consortium) configure(settings []string) {
	var hosts []string
	for i := range c.Replicas {
		hosts = append(hosts, c.Endpoint(i))
	}
	c.run(exitOK, "pbftd", "init", ".", "--app", "program", "--hosts", strings.Join(hosts, ","))

	c.must(os.Mkdir(c.Path(filepath.Dir(secondKey)), 0o700))
	second, err := c.NewKey(c.t.Context(), "pbft", secondKey)
	c.must(err)

	settings = append(settings, "admin_quorum: 2", "max_state_bytes: 1 MiB", "ckpt_interval: 8")
	file, err := cluster.ReadConfig(c.Path("pbft.yaml"), settings...)
	c.must(err)
	file["admins"] = append(cluster.ListOf[string](file["admins"]), second)
	c.must(file.Write(c.Path("pbft.yaml")))
}

func (c *consortium) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *consortium) await(ready func() error) {
	c.t.Helper()
	c.must(c.Await(c.t.Context(), ready))
}

func (c *consortium) read(path string) string {
	text, err := os.ReadFile(path)
	c.must(err)
	return string(text)
}

func (c *consortium) write(name, text string) {
	c.must(os.WriteFile(c.Path(name), []byte(text), 0o600))
}

// An output is what a command has printed.
type output struct{ stdout, stderr string }

func (o output) contains(text string) bool { return strings.Contains(o.stdout+o.stderr, text) }

// run runs a command, which must end with the given exit code.
func (c *consortium) run(code int, program string, args ...string) output {
	c.t.Helper()
	p, err := c.Spawn(cluster.Clients, "", c.Command(program, args...))
	c.must(err)

	err = p.Wait(c.t.Context(), patience)
	if got := p.Cmd.ProcessState.ExitCode(); got != code {
		c.t.Fatalf("%s exited with code %d, want %d: %v", p, got, code, err)
	}
	if line := alarming.FindString(p.Stderr.String()); line != "" {
		c.t.Fatalf("%s: %s", p, line)
	}
	return output{stdout: p.Stdout.String(), stderr: p.Stderr.String()}
}

// decide has one administrator propose a change, and the other approve it with the given exit code.
func (c *consortium) decide(code int, args ...string) output {
	id := strings.TrimSpace(c.run(exitWaiting, "pbft", args...).stdout)
	return c.run(code, "pbft", "--key", secondKey, "approve", id)
}

// source joins the counter and the named files of testdata into one program.
func (c *consortium) source(parts ...string) string {
	source := c.read("testdata/counter.star")
	for _, part := range parts {
		source += c.read("testdata/" + part + ".star")
	}
	return source
}

func (c *consortium) propose(code int, source string, flags ...string) output {
	c.write("next.star", source)
	return c.decide(code, append([]string{"program", "propose", "next.star"}, flags...)...)
}

func (c *consortium) deploy(source string) {
	c.propose(exitOK, source, "--force") // The tests return to programs whose upgrade is safe to repeat.
	c.active = source
}

func (c *consortium) submit(code int, client string, args ...string) output {
	command := []string{"--key", client + ".pem", "submit", "--timeout", patience.String()}
	return c.run(code, "pbft", append(command, args...)...)
}

// start starts a replica. Only replica 1 collects and logs what programs print, which must not make it differ.
func (c *consortium) start(i int) {
	args := []string{"-i", strconv.Itoa(i)}
	if i == 1 {
		args = append(args, "--log-level", "debug")
	}

	p, err := c.Spawn(i, fmt.Sprint("replica-", i), c.Command("pbftd", args...))
	c.must(err)
	c.Procs[i] = p
}

func (c *consortium) startAll() {
	for i := range c.Replicas {
		c.start(i)
	}
	c.must(c.AwaitReady(c.t.Context()))
}
