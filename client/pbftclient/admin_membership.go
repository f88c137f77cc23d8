package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Membership is the latest configuration that a cluster has ordered, as confirmed by f+1 voters.
type Membership struct {
	Epoch       uint64
	BeginsAfter uint64 // BeginsAfter is the batch after which the epoch begins, or 0 for the first epoch.
	Pending     bool   // Pending is set if the epoch has been ordered, but has not begun yet.

	Voters    []int // Voters lists the replicas that vote. A member that has just been added is not among them.
	MaxFaulty int   // MaxFaulty is f, the number of faulty voters that the epoch tolerates.

	// Config holds the members, the administrators and the agreed values. Its local settings, such as timeouts and
	// directories, are meaningless.
	Config *config.Config

	// Replicas holds each member's own claim about its state, in the order of their indexes. Removed replicas are left
	// out, and Lag is not set.
	Replicas []ReplicaStatus

	// Unconfirmed is nil if a quorum has confirmed that the voters who were asked are the current ones. Otherwise it
	// says why not, and the Membership may be out of date.
	Unconfirmed error
}

// members is what the replicas say about the configuration and about themselves.
type members struct {
	*membership.Latest
	view   *clusterview.View
	status []ReplicaStatus // status has an entry for each index of the configuration.
	own    string          // own is this client's public key, or empty if it has none.
}

func (adm *admin) membership(ctx context.Context) (*Membership, error) {
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (*Membership, error) {
		timeout := clusterview.AskTimeout
		if deadline, ok := ctx.Deadline(); ok {
			timeout = time.Until(deadline) / 2
		}
		m, err := askMembers(ctx, v, timeout)
		if err != nil {
			return nil, err
		}

		result := &Membership{
			Epoch: m.Epoch, BeginsAfter: m.BeginsAfter, Pending: m.Pending, Voters: m.Voters,
			MaxFaulty: protocol.MaxFaulty(len(m.Voters)), Config: m.Config, Unconfirmed: v.Unconfirmed,
		}
		for i, n := range m.Config.Nodes {
			if !n.Removed {
				result.Replicas = append(result.Replicas, m.status[i])
			}
		}
		return result, nil
	})
}

// askMembers asks the replicas for their configuration and status, and waits up to timeout for a quorum. It also
// succeeds without a quorum if f+1 voters agree, so the caller must check v.Unconfirmed.
func askMembers(ctx context.Context, view *clusterview.View, timeout time.Duration) (*members, error) {
	if err := view.Resolve(ctx, timeout); err != nil {
		return nil, err
	}
	m := &members{view: view, status: askReplicas(ctx, view), own: publicKey(view.Dialer.Key)}

	// Until the members change for the first time, their addresses come from the configuration files of the running
	// replicas. If a running replica was too slow for the first attempt, ask again and wait for it.
	for i, response := range view.Found.Responses {
		wasSlow := response == nil && m.status[i].Err == nil
		if wasSlow && !view.Known.Changed() && view.Unconfirmed == nil {
			if err := view.ResolveWith(ctx, timeout, clusterview.AskTimeout); err != nil {
				return nil, err
			}
			break
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil, context.Cause(ctx)
	}

	latest, err := view.Found.Latest()
	if err != nil {
		return nil, cmp.Or(needQuorum(view), err)
	}
	m.Latest = latest

	// The latest configuration may not be in force yet, so it can list members that the view has not asked.
	owners := rules.ParseOwners(m.Config.Organisations)
	for i, node := range m.Config.Nodes {
		absent := ReplicaStatus{
			Index: i, Addr: node.Addr(), Key: node.Key, State: "unreachable", Err: errors.New("its epoch has not begun"),
		}
		switch {
		case i >= len(m.status):
			m.status = append(m.status, absent)
		case errors.Is(m.status[i].Err, clusterview.ErrRemoved) && !node.Removed:
			m.status[i] = absent
		}
		m.status[i].Votes = m.votes(i)
		m.status[i].Organisation = owners[strconv.Itoa(i)]
	}
	return m, nil
}

// confirmedMembers is like askMembers, but fails unless a quorum confirms the members.
func confirmedMembers(ctx context.Context, v *clusterview.View) (*members, error) {
	if !v.CanChange() {
		return nil, errNoKey
	}
	m, err := askMembers(ctx, v, clusterview.ResolveTimeout)
	if err != nil {
		return nil, err
	}
	return m, needQuorum(v)
}

var errNoKey = invalidf("a cluster has administrators only if its clients have keys: set Options.Key")

// needQuorum returns an error unless a quorum has confirmed the view's members.
func needQuorum(v *clusterview.View) error {
	err := v.NeedQuorum()
	if err != nil && v.Found.Refused {
		return markedError{error: err, mark: ErrRefused}
	}
	return err
}

// publicKey returns the public half of a key in the format of the configuration file, or "" if key is nil.
func publicKey(key keys.Signer) string {
	if key == nil {
		return ""
	}
	return crypto.FormatPublicKey(keys.Public(key))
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

func (adm *admin) awaitEpoch(ctx context.Context, epoch uint64) error {
	ctx, v, done, err := adm.cluster.openView(ctx)
	if err != nil {
		return err
	}
	defer done()

	for {
		err := v.Resolve(ctx, clusterview.AskTimeout)
		// If the epoch removes this key, a refusal by f+1 voters is the only sign of it that the client will get.
		if err == nil && (hasEntered(v, epoch) || (v.Found.Refused && epoch <= adm.removedIn.Load())) {
			return nil
		}

		if err != nil && ctx.Err() == nil {
			return err
		}
		if err := sleep(ctx, changePause); err != nil {
			return err
		}
	}
}

// hasEntered reports whether the view's last resolution found the cluster in the given epoch or a later one.
func hasEntered(v *clusterview.View, epoch uint64) bool {
	voters := v.Voters()
	entered := voters.Where(func(i int) bool {
		now := v.Found.Responses[i].GetPresent()
		if now.GetEpoch() < epoch {
			return false
		}

		// Replicas leave in successive epochs, and the change is complete only when the last one has gone.
		return !v.Known.Changed() || rules.OwnersOf(membership.SettingsOf(now)).Leavers() == nil
	})
	return voters.Decide(entered)
}
