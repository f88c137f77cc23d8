package pbft

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/membership"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/request"
)

// How a command changes the members: it looks at the replicas, makes the next configuration, has it ordered,
// and waits until it holds.

const (
	changeTimeout = time.Minute      // until the epoch of a change has begun
	quorumTimeout = 10 * time.Second // until enough replicas take part for it
)

// members is what the replicas say of themselves and of the configuration.
type members struct {
	c      *cluster
	latest *pbftv1.Configuration // the last one that is ordered
	status []statusAnswer        // by index
}

func (c *cluster) members(ctx context.Context) (*members, error) {
	if c.cfg == nil || !c.cfg.Signed() {
		return nil, cli.Misused(errors.New("the members change by requests of administrators, who have keys: that needs client_auth: signature, and the configuration file (-c)"))
	}
	x, err := askAgreed(ctx, c, getConfiguration)
	if err != nil {
		return nil, fmt.Errorf("%w\nif the members have changed since the configuration file was written, take the latest one", err)
	}
	return &members{c, cmp.Or(x.GetNext(), x.GetPresent()), askAll(ctx, c, getStatus)}, nil
}

func getConfiguration(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetConfigurationResponse, error) {
	return pbftv1.NewConfigurationServiceClient(g).GetConfiguration(ctx, &pbftv1.GetConfigurationRequest{})
}

// votes reports whether a replica has a vote.
func (m *members) votes(i int) bool { return slices.Contains(m.latest.GetMembers(), uint32(i)) }

// joining returns a replica without a vote that was not removed, or -1.
func (m *members) joining() int {
	for i, n := range m.c.cfg.Nodes {
		if !n.Removed && !m.votes(i) {
			return i
		}
	}
	return -1
}

// takesPart reports whether a replica with a vote says that it uses it.
func (m *members) takesPart(i int) bool {
	s := m.status[i]
	return s.err == nil && m.votes(i) &&
		(s.value.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL || s.value.GetStatus() == pbftv1.ReplicaStatus_REPLICA_STATUS_CHANGING)
}

// checkWithout refuses a change after which the replicas that take part, without i, would be no quorum. If i
// is removed, fewer are needed.
func (m *members) checkWithout(i int, removed bool) error {
	n := len(m.latest.GetMembers())
	if removed {
		n--
	}
	var silent []string
	up := 0
	for k := range m.status {
		switch {
		case k == i || !m.votes(k):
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
		return &noQuorumError{fmt.Sprintf("without replica %d, %d replicas take part, and a quorum needs %d: start replica %s first", i, up, q, strings.Join(silent, " and "))}
	}
	return nil
}

// checkAdmins refuses other administrators without the one who asks: nothing would show that anybody has their keys.
func (m *members) checkAdmins(next *config.Config) error {
	key := m.c.clientOptions().Key
	if key == nil || slices.Equal(next.Admins, m.c.cfg.Admins) {
		return nil
	}
	if own := crypto.FormatPublicKey(key.Public().(ed25519.PublicKey)); !slices.Contains(next.Admins, own) {
		return fmt.Errorf("admins lacks your own key %s: add the new key first, and use that one to remove yours", own)
	}
	return nil
}

func (m *members) table() []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "epoch %d", m.latest.GetEpoch())
	if n := m.latest.GetBeginsAfter(); n > 0 {
		fmt.Fprintf(&b, ", which begins after batch %d", n)
	}
	fmt.Fprintf(&b, ": %d replicas vote, %d of them may be faulty\n\n", len(m.latest.GetMembers()), protocol.MaxFaulty(len(m.latest.GetMembers())))
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "INDEX\tADDRESS\tPEER PORT\tVOTES\tSTATUS\tKEY")
	for i, n := range m.c.cfg.Nodes {
		if n.Removed {
			continue
		}
		votes, status := "no", "unreachable"
		if m.votes(i) {
			votes = "yes"
		}
		if s := m.status[i]; s.err == nil {
			status = strings.ToLower(strings.TrimPrefix(s.value.GetStatus().String(), "REPLICA_STATUS_"))
		}
		fmt.Fprintf(w, "%d\t%s\t%d\t%s\t%s\t%s\n", i, n.Addr(), n.PeerPort, votes, status, n.Key)
	}
	_ = w.Flush() // cannot fail in memory
	return []byte(b.String())
}

// plan makes the next configuration. A replica that does not take part yet, after the last change or a
// restart, gets some time.
func (c *cluster) plan(ctx context.Context, change memberChange, args []string) (m *members, next *config.Config, then string, err error) {
	for deadline := time.Now().Add(quorumTimeout); ; {
		if m, err = c.members(ctx); err != nil {
			return nil, nil, "", err
		}
		next = &config.Config{}
		*next = *c.cfg
		next.Nodes, next.Admins = slices.Clone(c.cfg.Nodes), slices.Clone(c.cfg.Admins)
		then, err = change(m, next, args)
		if late := (*noQuorumError)(nil); !errors.As(err, &late) || time.Now().After(deadline) {
			return m, next, then, err
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return m, next, then, err
		}
	}
}

// noQuorumError says that too few replicas take part for a change.
type noQuorumError struct{ text string }

func (e *noQuorumError) Error() string { return e.text }

// change orders the next configuration, and waits until it holds.
func (p *program) change(ctx context.Context, c *cluster, m *members, next *config.Config) error {
	settings := config.EncodeValues(next.Shared())
	if _, err := c.cfg.WithShared(settings); err != nil {
		return cli.Misused(err)
	}
	if string(settings) == string(membership.SettingsOf(m.latest)) {
		return errors.New("nothing would change")
	}
	versions := map[string]bool{}
	for i, s := range m.status {
		if s.err == nil && next.Nodes[i].Addr() == c.cfg.Nodes[i].Addr() { // a liar must not prevent its own removal
			versions[s.value.GetVersion()] = true
		}
	}
	if len(versions) > 1 {
		return errors.New("the replicas run different releases, which might not understand the change alike: upgrade all of them first (pbft status --json)")
	}
	o := c.clientOptions()
	o.ClientID = request.AdminClient
	client, err := c.client(o)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	r, err := client.Reconfigure(ctx, request.Change{From: crypto.Digest(m.latest.GetDigest()), Settings: settings})
	if err != nil {
		return p.whatToDo(err, request.AdminClient, r.Number)
	}
	if why, failed := strings.CutPrefix(string(r.Value), kvError); failed {
		return coded{errors.New(why), exitApplication}
	}
	fmt.Fprintf(p.stdout, "%s\n", r.Value)
	return c.awaitSettings(ctx, settings)
}

// awaitSettings waits until f+1 replicas are in an epoch with these settings.
func (c *cluster) awaitSettings(ctx context.Context, settings []byte) error {
	for {
		reached := 0
		for _, a := range askAll(ctx, c, getConfiguration) {
			if a.err == nil && string(membership.SettingsOf(a.value.GetPresent())) == string(settings) {
				reached++
			}
		}
		if reached > c.f() {
			return nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("the change is ordered, and has not begun within %v: look at pbft status", changeTimeout)
		}
	}
}
