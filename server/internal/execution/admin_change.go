package execution

import (
	"bytes"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// This file executes an administrator's request to change the members or the agreed values. A change takes effect
// when the next epoch begins.

// SettingsDigest returns the digest of the settings of the most recently ordered epoch. A change must cite it.
func (e *Engine) SettingsDigest() crypto.Digest {
	latest := e.epochs.latest()
	if latest == nil || latest.Settings == nil {
		return e.cfg.ConfigDigest
	}
	return e.cfg.Cluster.ValueDigest(latest.Settings)
}

// LatestEpoch returns the most recently ordered epoch, or nil if that epoch began with the configuration file.
func (e *Engine) LatestEpoch() *message.Epoch { return e.epochs.latest() }

// change orders an epoch with new settings, and returns the result for the administrator. The result is replicated
// state, so its text and the order of the checks are frozen (see package rules).
func (e *Engine) change(op *request.ConfigOp, exec *consensus.Exec, out *Output) (result string, err error) {
	next, err := e.planChange(op, exec)
	if err != nil {
		return "", err
	}

	if err := e.checkTakenEndings(e.latestSettings(), next.Settings, op.Organisation); err != nil {
		return "", err
	}

	before := e.Administration()
	e.epochs.next = next
	if now := e.Administration(); now.AdminRules != before.AdminRules || !maps.Equal(now.Quotas, before.Quotas) {
		// Some of the administrators' client ids may no longer be allowed.
		out.Executed.Revoked = append(out.Executed.Revoked, request.AdminClient)
	}

	return rules.EpochBegins.With(next.Number, next.Boundary), nil
}

// planChange returns the epoch that a change would order, or the reason for refusing it.
func (e *Engine) planChange(op *request.ConfigOp, exec *consensus.Exec) (*message.Epoch, error) {
	old, next := e.nextEpoch(exec)

	// The change is checked under the rules in force, not under the rules that it asks for, so that a replica that does
	// not know the new rules still gets the same result. The exception is version 0, which has no notion of versions: a
	// change that involves versions is checked under version 1 instead.
	version := e.cfg.RulesVersion
	if op.Versioned || old.RulesVersion > 0 {
		version = max(version, 1)
	}

	// A change holds all the settings, so one that was drafted from older settings would undo what has changed since.
	if op.Change.From != e.SettingsDigest() {
		return nil, rules.ChangedMeanwhile.In(version).Err()
	}
	if e.cfg.Settle == nil {
		return nil, rules.CannotChange.Err()
	}

	settings, params, err := e.readChange(version, op.Change.Settings, &old)
	if err != nil {
		return nil, err
	}
	if params.MaxStateBytes < old.MaxStateBytes {
		if err := e.checkQuotas(e.nextSpaces(), params.MaxStateBytes); err != nil {
			return nil, err
		}
	}
	if version > 0 {
		if err := e.checkStep(&old, &params, next); err != nil {
			return nil, err
		}
	}
	if e.cfg.Limits.Programs {
		if err := rules.CheckProgramSettings(params.RulesVersion, params.Limits.Signed, params.Limits.MaxBatch); err != nil {
			return nil, err
		}
	}
	if err := e.checkChange(version, &old, &params, next, rules.OwnersOf(settings).Leavers()); err != nil {
		return nil, err
	}
	if err := e.checkNewcomers(settings); err != nil {
		return nil, err
	}

	// New members cannot vote until they ask to, and removed members lose their vote. A replica whose key changes keeps
	// its incarnation: either it still has the same disk, or it will ask to rejoin.
	replicas := make([]message.Incarnation, params.N)
	copy(replicas, next.Replicas)
	for i, key := range params.Keys {
		if key == nil || i >= len(old.Keys) || old.Keys[i] == nil {
			replicas[i] = message.Incarnation{}
		}
	}

	next.Config = params.ConfigDigest
	next.Settings = slices.Clone(settings)
	next.Replicas = replicas
	return next, nil
}

// readChange validates the settings that an administrator asks for. It returns the settings that the next epoch would
// have, and the parameters derived from them.
func (e *Engine) readChange(
	version uint64, asked []byte, old *message.Params,
) (settings []byte, params message.Params, err error) {
	if version == 0 {
		err = rules.RefuseVersions(e.cfg.Cluster, asked)
		if err == nil {
			params, err = e.cfg.Settle(asked)
		}
		return asked, params, err
	}

	// A change that leaves out the versions and admin_quorum, as those in old logs do, must not reset them.
	settings = rules.KeepNewer(asked, versionsOf(old), old.AdminQuorum)
	if len(settings) > request.MaxSettings {
		return nil, params, rules.SettingsTooLarge.Err(request.MaxSettings, len(settings))
	}

	// Settle understands organisations, but an old log must replay to the refusal that its rules gave.
	if version < rules.OrganisationsSince {
		if err := rules.RefuseOwners(settings); err != nil {
			return nil, params, err
		}
	}
	if err := rules.RefuseKeyLimits(e.cfg.RulesVersion, settings); err != nil {
		return nil, params, err
	}
	if err := rules.RefuseOwnSpaces(e.cfg.RulesVersion, settings); err != nil {
		return nil, params, err
	}

	params, err = e.cfg.Settle(settings)
	if err != nil && !rules.WellFormed(settings) {
		err = rules.Malformed.Err()
	}
	return rules.Canonical(settings), params, err
}

// checkStep performs the checks that were added in version 1 of the rules.
//
// The last state of an epoch is certified by a quorum of that epoch. If several members of the quorum could leave at
// once, they and one faulty replica might be the only replicas to have that state, and their retired keys could
// certify a different state. So at most one replica may retire per epoch, counting changes that are already ordered.
func (e *Engine) checkStep(old, asked *message.Params, next *message.Epoch) error {
	retired := 0
	for _, i := range e.cfg.Members(e.epochs.now) {
		if i < asked.N && (next.Replicas[i].Number == 0 || !bytes.Equal(e.cfg.Keys[i], asked.Keys[i])) {
			retired++
		}
	}

	switch {
	case asked.RulesVersion < old.RulesVersion:
		return rules.VersionLowered.Err(rules.RulesVersionName, old.RulesVersion, asked.RulesVersion)
	case asked.AppVersion < old.AppVersion:
		return rules.VersionLowered.Err(rules.AppVersionName, old.AppVersion, asked.AppVersion)
	case retired > 1:
		return rules.TooManyReplaced.Err(retired)
	}
	return nil
}

// checkChange refuses a change that would stop the cluster or that conflicts with the state. It may postpone
// next.Boundary to suit the new checkpoint interval, unless the boundary has already been fixed by an earlier
// request.
func (e *Engine) checkChange(version uint64, old, asked *message.Params, next *message.Epoch, leavers []int) error {
	// Approvers are told that these replicas are leaving, so the change must not add any of them or give it a new key.
	for _, i := range leavers {
		if i >= old.N || !bytes.Equal(old.Keys[i], asked.Keys[i]) {
			return rules.NotALeaver.Err(i)
		}
	}

	// Only the replicas that can already vote and will stay are counted. A new one votes only once it has asked to, and
	// the others have to order that request.
	votes := 0
	for i := range next.Replicas {
		stays := i < asked.N && asked.Keys[i] != nil && old.Keys[i] != nil
		if stays && next.Replicas[i].Number > 0 && !slices.Contains(leavers, i) {
			votes++
		}
	}

	clients := max(e.clients.Len(), e.clients.Reserved(asked))
	indexes := e.cfg.N
	if version > 0 {
		indexes = old.N // A replica that is still waiting to be added already has its index.
	}

	switch {
	case e.cfg.N == 1 || votes < 4:
		return rules.TooFewVotes.In(version).Err(votes)
	case asked.N < indexes:
		return rules.FewerReplicas.In(version).Err(asked.N, indexes)
	case asked.ClientWindow != e.cfg.ClientWindow:
		return rules.ClientWindowFixed.In(version).Err(e.cfg.ClientWindow)
	case asked.Limits.Signed != e.cfg.Limits.Signed:
		return rules.SigningFixed.Err()
	case asked.Limits.MaxBatchBytes < old.Limits.MaxBatchBytes:
		return rules.BatchBytesLowered.In(version).Err(old.Limits.MaxBatchBytes)
	case asked.MaxClients < clients:
		return rules.MaxClientsInUse.In(version).Err(asked.MaxClients, clients)
	case next.Boundary%asked.Interval == 0:
		return nil
	case e.epochs.next != nil:
		return rules.BoundaryFixed.In(version).Err(next.Boundary, asked.Interval)
	}

	// The boundary must be a checkpoint under both the old interval and the new one.
	for next.Boundary%asked.Interval != 0 {
		next.Boundary += e.cfg.Interval
	}
	return nil
}

// adoptParams switches the engine to the agreed values of the current epoch.
func (e *Engine) adoptParams() {
	if now := e.epochs.now; now != nil {
		p := e.paramsOf(now)
		p.Epoch = e.cfg.Epoch
		e.cfg.Params = p
		e.leavers = rules.OwnersOf(now.Settings).Leavers()
		e.store.SetLimit(limitOf(&e.cfg))
	}
}

// Admins returns the keys of the administrators for the next batch.
func (e *Engine) Admins() [][32]byte { return e.cfg.Admins }

// mostClients returns the maximum number of clients in a state that is loaded or fetched. If the cluster has
// administrators, they can raise max_clients, so the state may come from an epoch whose limit this engine does not
// know yet.
func (c *Config) mostClients() int {
	if c.Limits.Signed {
		return protocol.MaxClients
	}
	return c.MaxClients
}

// grantableIDs returns the limits that the client table imposes on grant g.
func (e *Engine) grantableIDs(g *request.Grant) clienttable.Limit {
	return e.clients.LimitFor(g, e.latestParams())
}
