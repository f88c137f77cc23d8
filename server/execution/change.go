package execution

import (
	"bytes"
	"maps"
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
func (e *Engine) change(op *request.ConfigOp, x *consensus.Exec, out *Output) (result string, err error) {
	next, err := e.planChange(op, x)
	if err != nil {
		return "", err
	}
	before := e.Administration()
	e.epochs.next = next
	if now := e.Administration(); now.AdminRules != before.AdminRules || !maps.Equal(now.Quotas, before.Quotas) {
		out.Executed.Revoked = append(out.Executed.Revoked, request.AdminClient) // Some of their ids are no longer allowed.
	}
	return rules.EpochBegins.With(next.Number, next.Boundary), nil
}

// planChange returns the epoch that a change would order, or the reason for refusing it.
func (e *Engine) planChange(op *request.ConfigOp, x *consensus.Exec) (*message.Epoch, error) {
	old, next := e.nextEpoch(x)
	// The rules in force decide, not those that the change asks for, so that a replica which does not
	// know the latter still gets the same result. Only version 0 cannot, since it has no versions.
	version := e.cfg.RulesVersion
	if op.Versioned || old.RulesVersion > 0 {
		version = max(version, 1)
	}
	if op.Change.From != e.SettingsDigest() {
		return nil, rules.ChangedMeanwhile.In(version).Err()
	}
	if e.cfg.Settle == nil {
		return nil, rules.CannotChange.Err()
	}
	settings, p, err := e.readChange(version, op.Change.Settings, &old)
	if err == nil && version > 0 {
		err = e.checkStep(&old, &p, next)
	}
	if err == nil {
		err = e.checkChange(version, &old, &p, next)
	}
	if err != nil {
		return nil, err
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
	next.Config, next.Settings, next.Replicas = p.ConfigDigest, slices.Clone(settings), replicas
	return next, nil
}

// readChange validates the settings that an administrator asks for. It returns the settings that the
// next epoch would have, and the values that follow from them.
func (e *Engine) readChange(version uint64, asked []byte, old *message.Params) (settings []byte, p message.Params, err error) {
	if version == 0 {
		if err = rules.RefuseVersions(e.cfg.Cluster, asked); err == nil {
			p, err = e.cfg.Settle(asked)
		}
		return asked, p, err
	}
	settings = rules.KeepNewer(asked, versionsOf(old), old.AdminQuorum)
	if len(settings) > request.MaxSettings {
		return nil, p, rules.SettingsTooLarge.Err(request.MaxSettings, len(settings))
	}
	if p, err = e.cfg.Settle(settings); err != nil && !rules.WellFormed(settings) {
		err = rules.Malformed.Err()
	}
	return rules.Canonical(settings), p, err
}

// checkStep makes the checks that version 1 of the rules added.
//
// A quorum of the present epoch certifies its last state. If several of those replicas could leave at
// once, they and one faulty replica might be the only ones to have that state, and their retired keys
// could certify a different one. The count therefore includes the changes that are already ordered.
func (e *Engine) checkStep(old, p *message.Params, next *message.Epoch) error {
	retired := 0
	for _, i := range e.cfg.Members(e.epochs.now) {
		if i < p.N && (next.Replicas[i].Number == 0 || !bytes.Equal(e.cfg.Keys[i], p.Keys[i])) {
			retired++
		}
	}
	switch {
	case p.RulesVersion < old.RulesVersion:
		return rules.VersionLowered.Err(rules.RulesVersionName, old.RulesVersion, p.RulesVersion)
	case p.AppVersion < old.AppVersion:
		return rules.VersionLowered.Err(rules.AppVersionName, old.AppVersion, p.AppVersion)
	case retired > 1:
		return rules.TooManyReplaced.Err(retired)
	}
	return nil
}

// checkChange refuses what would stop the cluster, or what the state does not allow. It may move the end
// of the present epoch, unless that is known already.
func (e *Engine) checkChange(version uint64, old, p *message.Params, next *message.Epoch) error {
	votes := 0
	for i := range next.Replicas {
		if i < p.N && p.Keys[i] != nil && old.Keys[i] != nil && next.Replicas[i].Number > 0 {
			votes++
		}
	}
	clients := max(len(e.clients.byName), e.clients.grants.reserved+e.clients.reservedForAdmins(p, 0))
	indexes := e.cfg.N
	if version > 0 {
		indexes = old.N // A replica that is only about to be added has its index too.
	}
	switch {
	case e.cfg.N == 1 || votes < 4:
		return rules.TooFewVotes.In(version).Err(votes)
	case p.N < indexes:
		return rules.FewerReplicas.In(version).Err(p.N, indexes)
	case p.ClientWindow != e.cfg.ClientWindow:
		return rules.ClientWindowFixed.In(version).Err(e.cfg.ClientWindow)
	case p.Limits.Signed != e.cfg.Limits.Signed:
		return rules.SigningFixed.Err()
	case p.Limits.MaxBatchBytes < old.Limits.MaxBatchBytes:
		return rules.BatchBytesLowered.In(version).Err(old.Limits.MaxBatchBytes)
	case p.MaxClients < clients:
		return rules.MaxClientsInUse.In(version).Err(p.MaxClients, clients)
	case next.Boundary%p.Interval == 0:
		return nil
	case e.epochs.next != nil:
		return rules.BoundaryFixed.In(version).Err(next.Boundary, p.Interval)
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

// grantableIDs returns the room that the client table has for a grant. The ids must fit into the next
// epoch, too.
func (e *Engine) grantableIDs(g *request.Grant) idLimit {
	latest, newHolders := e.latestParams(), 0
	if g.Rights&request.RightAdmin != 0 && !e.clients.grants.holders[g.Key] {
		newHolders = 1
	}
	return idLimit{min(e.cfg.MaxClients, latest.MaxClients), e.clients.reservedForAdmins(latest, newHolders)}
}
