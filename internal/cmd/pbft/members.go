package pbft

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/rules"
)

// members is what the replicas say about the configuration and about themselves.
type members struct {
	*membership.Latest
	c      *cluster
	status []statusAnswer // status has an answer for each index of the configuration.
}

var errCannotChange = cli.Misused(errors.New("the members change by requests of administrators, who have keys: " +
	"that needs client_auth: signature, and the configuration file (-c). " +
	"Any other cluster is changed with \"pbftd seal\" (docs/recovery.md)"))

// members asks the replicas for their configuration and status, and waits up to timeout for a quorum. It also succeeds
// without a quorum if f+1 voters agree, so the caller must check c.unconfirmed.
func (c *cluster) members(ctx context.Context, timeout time.Duration) (*members, error) {
	if err := c.resolve(ctx, timeout); err != nil {
		return nil, err
	}
	m := &members{c: c, status: askAll(ctx, c, getStatus)}
	// Until the first change, the addresses come from the configuration files of all running replicas. If a running
	// replica was too slow for the first attempt, ask again and wait for it.
	for i, x := range c.found.Responses {
		if x == nil && m.status[i].err == nil && !c.known.Changed() && c.unconfirmed == nil {
			if err := c.resolveWith(ctx, timeout, askTimeout); err != nil {
				return nil, err
			}
			break
		}
	}
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	var err error
	if m.Latest, err = c.found.Latest(); err != nil {
		if c.unconfirmed != nil {
			return nil, c.needQuorum()
		}
		return nil, err
	}
	for len(m.status) < len(m.Config.Nodes) {
		m.status = append(m.status, statusAnswer{err: errors.New("its epoch has not begun")})
	}
	return m, nil
}

// votes reports whether a replica has a vote.
func (m *members) votes(i int) bool { return slices.Contains(m.Voters, i) }

// joining returns the index of a member that does not have a vote yet, or -1 if there is none.
func (m *members) joining() int {
	for i, n := range m.Config.Nodes {
		if !n.Removed && !m.votes(i) {
			return i
		}
	}
	return -1
}

// takesPart reports whether replica i is a voter and claims to be taking part in the protocol.
func (m *members) takesPart(i int) bool {
	s := m.status[i]
	return s.err == nil && m.votes(i) &&
		(s.value.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL ||
			s.value.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_CHANGING)
}

// checkWithout refuses a change unless the voters that take part would still form a quorum without replica i. If
// removed is set, i ceases to be a voter, so the quorum is that of the smaller cluster.
func (m *members) checkWithout(i int, removed bool) error {
	n := len(m.Voters)
	if removed {
		n--
	}
	var silent []string
	up := 0
	for _, k := range m.Voters {
		switch {
		case k == i:
		case m.takesPart(k):
			up++
		default:
			silent = append(silent, strconv.Itoa(k))
		}
	}
	if n < 4 {
		return fmt.Errorf("%d replicas would be left, and fewer than 4 tolerate no faulty one: add one first", n)
	}
	if q := protocol.Quorum(n); up < q {
		return notYetError{
			fmt.Errorf("without replica %d, %d replicas take part, and a quorum needs %d: start replica %s first",
				i, up, q, strings.Join(silent, " and ")),
		}
	}
	return nil
}

// checkAdmins refuses a new list of administrators that omits the caller, since nothing would show that anybody holds
// the listed keys. If several administrators must approve changes, it is enough that a quorum of the current ones
// remains.
func (m *members) checkAdmins(next *config.Config) error {
	own := m.c.publicKey()
	if slices.Equal(next.Admins, m.Config.Admins) || slices.Contains(next.Admins, own) {
		return nil
	}
	staying := slices.DeleteFunc(slices.Clone(next.Admins), func(key string) bool {
		return !slices.Contains(m.Config.Admins, key)
	})
	if m.Config.AdminQuorum > 1 && rules.CountAdmins(staying) >= next.AdminQuorum {
		return nil
	}
	return fmt.Errorf("admins lacks your own key %s: add the new key first, and use that one to remove yours", own)
}

// publicKey returns this client's public key in the format of the configuration file.
func (c *cluster) publicKey() string {
	return crypto.FormatPublicKey(c.key.Public().(ed25519.PublicKey))
}

// checkSupport refuses a change that some voters could not execute. With force, the support of a quorum is enough.
//
// The voters need not run the same release: given the same rules_version and app_version, all releases execute a change
// identically.
func (m *members) checkSupport(next *config.Config, force bool) error {
	var lacking []string
	for _, i := range m.Voters {
		if why := m.lacksSupport(i, next); why != "" {
			lacking = append(lacking, fmt.Sprintf("replica %d %s", i, why))
		}
	}
	supporting, quorum := len(m.Voters)-len(lacking), protocol.Quorum(len(m.Voters))
	switch list := strings.Join(lacking, "; "); {
	case len(lacking) == 0, force && supporting >= quorum:
		return nil
	case supporting >= quorum:
		return fmt.Errorf("every voter must support this change, but %s\nupgrade and start them first, or pass --force, "+
			"after which a replica without support stops working until it is upgraded", list)
	default:
		return fmt.Errorf("%d voters support this change, and even --force needs a quorum of %d: "+
			"%s\nupgrade and start them first", supporting, quorum, list)
	}
}

// lacksSupport returns why a voter may be unable to execute a change, or "" if it can.
func (m *members) lacksSupport(i int, next *config.Config) string {
	newRules, newApp := next.RulesVersion > m.Config.RulesVersion, next.AppVersion > m.Config.AppVersion
	switch s := m.status[i]; {
	case next.Nodes[i].Key != m.Config.Nodes[i].Key: // A liar must not be able to block its own removal.
		return ""
	// Under any later version of the rules, a replica that makes this claim is lying.
	case slices.Contains(m.c.found.Unchanging, i) && m.Config.RulesVersion == 0:
		return "runs a release that cannot change its members"
	case (newRules || newApp) && s.err != nil:
		return "does not answer (" + printable(s.err.Error()) + ")"
	case newRules && s.value.GetMaxRulesVersion() < next.RulesVersion:
		return fmt.Sprintf("supports rules_version %d, not %d", s.value.GetMaxRulesVersion(), next.RulesVersion)
	case newApp && s.value.GetMaxAppVersion() < next.AppVersion:
		return fmt.Sprintf("supports app_version %d, not %d", s.value.GetMaxAppVersion(), next.AppVersion)
	}
	return ""
}

func (m *members) table() []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "epoch %d", m.Epoch)
	if m.BeginsAfter > 0 {
		fmt.Fprintf(&b, ", which begins after batch %d", m.BeginsAfter)
	}
	fmt.Fprintf(&b, ": %d replicas vote, %d of them may be faulty\n", len(m.Voters), protocol.MaxFaulty(len(m.Voters)))
	fmt.Fprintf(&b, "rules_version %d, app_version %d\n\n", m.Config.RulesVersion, m.Config.AppVersion)
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "INDEX\tADDRESS\tPEER PORT\tVOTES\tSTATUS\tKEY")
	for i, n := range m.Config.Nodes {
		if n.Removed {
			continue
		}
		votes := "no"
		if m.votes(i) {
			votes = "yes"
		}
		fmt.Fprintf(w, "%d\t%s\t%d\t%s\t%s\t%s\n", i, n.Addr(), n.PeerPort, votes, statusWord(m.status[i]), n.Key)
	}
	_ = w.Flush() // Writing to memory cannot fail.
	if m.Config.AdminQuorum > 1 {
		fmt.Fprintf(&b, "\n%d of these administrators must approve a change:\n%s\n",
			m.Config.AdminQuorum, strings.Join(m.Config.Admins, "\n"))
	}
	return []byte(b.String())
}
