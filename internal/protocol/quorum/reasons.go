package quorum

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/base/escape"
)

// Reasons collects why replicas have failed, so that a message can give each reason once. The zero value is empty.
type Reasons struct {
	groups []reasonGroup
	causes []error
}

// A reasonGroup holds the replicas that have failed in the same way.
type reasonGroup struct {
	first, gist     string // first is the reason of the first replica in full.
	replicas, addrs []string
}

// dialPrefix matches the part of a connection's error that only repeats the address.
var dialPrefix = regexp.MustCompile(`^dial tcp \S+: (connect: )?`)

// Add records the reason of one replica. Its address may be empty.
func (r *Reasons) Add(replica int, addr, reason string) {
	gist := Impersonal(replica, dialPrefix.ReplaceAllString(reason, ""))
	i := slices.IndexFunc(r.groups, func(g reasonGroup) bool { return g.gist == gist })
	if i < 0 {
		i = len(r.groups)
		r.groups = append(r.groups, reasonGroup{first: reason, gist: gist})
	}

	g := &r.groups[i]
	g.replicas = append(g.replicas, strconv.Itoa(replica))
	if addr != "" {
		g.addrs = append(g.addrs, addr)
	}
}

// AddError is like Add, for an error that Err is to wrap.
func (r *Reasons) AddError(replica int, addr string, err error) {
	r.Add(replica, addr, escape.Printable(err.Error()))
	r.causes = append(r.causes, err)
}

// Err returns the lines as an error, or nil if there are none.
func (r *Reasons) Err() error {
	if len(r.groups) == 0 {
		return nil
	}
	return reasonsError{reasons: r}
}

type reasonsError struct{ reasons *Reasons }

func (e reasonsError) Error() string   { return strings.Join(e.reasons.Lines(), "\n") }
func (e reasonsError) Unwrap() []error { return e.reasons.causes }

// Lines returns a line such as "replicas 0, 2 at a:1, c:1: connection refused" for each distinct reason.
func (r *Reasons) Lines() (lines []string) {
	for _, g := range r.groups {
		who := strings.Join(g.replicas, ", ")
		if len(g.addrs) > 0 {
			who += " at " + strings.Join(g.addrs, ", ")
		}

		if len(g.replicas) == 1 {
			lines = append(lines, fmt.Sprintf("replica %s: %s", who, g.first))
		} else {
			lines = append(lines, fmt.Sprintf("replicas %s: %s", who, g.gist))
		}
	}
	return lines
}

// Impersonal removes a replica's index from what it says about itself, so that it can be compared with what others say.
func Impersonal(replica int, text string) string {
	return strings.ReplaceAll(text, fmt.Sprintf("replica %d ", replica), "the replica ")
}
