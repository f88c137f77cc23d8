package execution

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// How an administrator's request changes the members and the agreed values from the next epoch on.

// SettingsDigest identifies the settings of the last epoch that is ordered. A change names it.
func (e *Engine) SettingsDigest() crypto.Digest {
	latest := e.epochs.latest()
	if latest == nil || latest.Settings == nil {
		return e.cfg.ConfigDigest
	}
	return e.cfg.Cluster.ValueDigest(latest.Settings)
}

// LatestEpoch returns the last epoch that is ordered, or nil if it began with the configuration file.
func (e *Engine) LatestEpoch() *message.Epoch { return e.epochs.latest() }

// change orders an epoch with other settings. It returns the administrator's result, which is
// replicated state: its text and the order of the checks are frozen (see package rules).
func (e *Engine) change(c *request.Change, x *consensus.Exec) (result string) {
	if have := e.SettingsDigest(); c.From != have {
		return rules.Refusal(rules.ChangedMeanwhile.Err())
	}
	if e.cfg.Settle == nil {
		return rules.Refusal(rules.CannotChange.Err())
	}
	p, err := e.cfg.Settle(c.Settings)
	if err != nil {
		return rules.Refusal(err)
	}
	old, next := e.nextEpoch(x)
	if err := e.checkChange(&old, &p, next); err != nil {
		return rules.Refusal(err)
	}
	// New members have no vote until they ask for it, and removed ones lose theirs. Another key is that
	// of the same disk, or else its replica joins anew.
	replicas := make([]message.Incarnation, p.N)
	copy(replicas, next.Replicas)
	for i, key := range p.Keys {
		if key == nil || i >= len(old.Keys) || old.Keys[i] == nil {
			replicas[i] = message.Incarnation{}
		}
	}
	next.Config, next.Settings, next.Replicas = p.ConfigDigest, slices.Clone(c.Settings), replicas
	e.epochs.next = next
	return rules.EpochBegins.With(next.Number, next.Boundary)
}

// checkChange refuses what would stop the cluster, or what the state does not allow. It may move the end
// of the present epoch, unless that is known already.
func (e *Engine) checkChange(old, p *message.Params, next *message.Epoch) error {
	votes := 0
	for i := range next.Replicas {
		if i < p.N && p.Keys[i] != nil && old.Keys[i] != nil && next.Replicas[i].Number > 0 {
			votes++
		}
	}
	switch {
	case e.cfg.N == 1 || votes < 4:
		return rules.TooFewVotes.Err(votes)
	case p.N < e.cfg.N:
		return rules.FewerReplicas.Err(p.N, e.cfg.N)
	case p.ClientWindow != e.cfg.ClientWindow:
		return rules.ClientWindowFixed.Err(e.cfg.ClientWindow)
	case p.Limits.Signed != e.cfg.Limits.Signed:
		return rules.SigningFixed.Err()
	case p.Limits.MaxBatchBytes < old.Limits.MaxBatchBytes:
		return rules.BatchBytesLowered.Err(old.Limits.MaxBatchBytes)
	case p.MaxClients < max(len(e.clients.byName), e.clients.grants.reserved):
		return rules.MaxClientsInUse.Err(p.MaxClients, max(len(e.clients.byName), e.clients.grants.reserved))
	case next.Boundary%p.Interval == 0:
		return nil
	case e.epochs.next != nil:
		return rules.BoundaryFixed.Err(next.Boundary, p.Interval)
	}
	for next.Boundary%p.Interval != 0 { // the next epoch begins with a checkpoint of its own
		next.Boundary += e.cfg.Interval
	}
	return nil
}

// adoptParams takes the agreed values of the present epoch.
func (e *Engine) adoptParams() {
	if now := e.epochs.now; now != nil {
		p := e.paramsOf(now)
		p.Epoch = e.cfg.Epoch
		e.cfg.Params = p
		e.store.SetLimit(limitOf(&e.cfg))
	}
}

// Admins returns the keys of the administrators for the next batch.
func (e *Engine) Admins() [][32]byte { return e.cfg.Admins }

// mostClients bounds the clients of a state that is loaded or fetched. Where administrators can raise max_clients, the
// state may be of an epoch whose value this engine does not know yet.
func (c *Config) mostClients() int {
	if c.Limits.Signed {
		return protocol.MaxClients
	}
	return c.MaxClients
}

// grantableIDs returns how many client ids all names together may have. They must fit into the next epoch, too.
func (e *Engine) grantableIDs() int {
	if next := e.epochs.next; next != nil {
		return min(e.cfg.MaxClients, e.paramsOf(next).MaxClients)
	}
	return e.cfg.MaxClients
}
