//go:build linux

package programs

import (
	"strconv"
	"testing"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// telltale is valid in both languages. Every call stores and returns the one in which it runs, so a replica that used
// the other would diverge.
const telltale = `
def apply(op):
    language = str(len("a\rb".splitlines()) - 1)
    increment("calls in " + language)
    return increment("count") if op == "count" else language
`

func TestABusyClusterMovesToLanguageOneWithoutStopping(t *testing.T) {
	c := prepareConsortium(t, "app_version: 0")
	c.open()
	source := c.source() + telltale
	c.deploy(source)
	oldest := c.count()

	var err error
	load := c.Command("pbft", "--key", rogue+".pem", "bench", "--outstanding", "1", "--duration", "1h")
	c.flood, err = c.Spawn(cluster.Clients, "load", load)
	c.must(err)

	c.speaks(0)
	c.decide(exitOK, "member", "set", "app_version=1")
	c.speaks(0)
	c.deploy(source + "# This file is new.\n")
	c.speaks(1)
	c.deploy(source)
	c.speaks(0)
	c.decide(exitOK, "program", "propose", "next.star", "--language", "1")
	c.speaks(1)
	c.stopFlood()

	// After a crash, a replica executes its log again, and must use the right language for each batch.
	c.Procs[2].Kill()
	c.start(2)
	c.checkAgreement()
	c.checkSource(oldest)
}

// speaks checks that the cluster serves requests, and that its program runs in the given language.
func (c *consortium) speaks(language int) {
	c.t.Helper()
	c.count()
	if got := c.submit(exitOK, honest, "language").stdout; got != strconv.Itoa(language) {
		c.t.Fatalf("the program runs in language %s, want %d", got, language)
	}
}
