package execution

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// The replicated state records the members, the agreed values, and which incarnation of each replica may vote. A
// request to rejoin changes an incarnation, and an administrator's request changes the members or the agreed values.
// Both take effect when the next epoch begins (epochs.md section 12). Epochs are immutable, because the
// consensus core and the checkpoints share them.

// epochs holds the current epoch and the next one.
type epochs struct {
	now  *message.Epoch // nil if the current epoch began with the configuration file
	next *message.Epoch // nil if no further epoch has been ordered
}

// endAt moves on to the next epoch if batch n is the last of the current one, and reports whether it did.
func (s *epochs) endAt(n uint64) (ended bool) {
	if s.next == nil || n < s.next.Boundary {
		return false
	}
	s.now = s.next
	s.next = nil
	return true
}

// latest returns the most recently ordered epoch.
func (s *epochs) latest() *message.Epoch {
	if s.next != nil {
		return s.next
	}
	return s.now
}

// number returns the number of the current epoch.
func (s *epochs) number(c *Config) uint64 {
	if s.now != nil {
		return s.now.Number
	}
	return c.Epoch
}

// describe adds the digests of the epochs to the description of a state.
func (s *epochs) describe(to *message.State, c *Config) {
	to.Epoch = s.number(c)
	to.ConfigDigest = s.now.ConfigDigest(c.Cluster, c.ConfigDigest)
	if s.next != nil {
		to.NextConfigDigest = s.next.ConfigDigest(c.Cluster, c.ConfigDigest)
	}
}

// append encodes the epochs for a state transfer or for the disk.
func (s *epochs) append(b []byte) []byte {
	return message.AppendEpoch(message.AppendEpoch(b, s.now), s.next)
}

func readEpochs(r *crypto.Reader) (s epochs, err error) {
	s.now, err = message.ReadOptionalEpoch(r)
	if err == nil {
		s.next, err = message.ReadOptionalEpoch(r)
	}
	return s, err
}

// parseEpochs decodes the epochs in piece, and verifies them against the digests in the state's description.
func parseEpochs(c *Config, of *message.State, piece []byte) (epochs, error) {
	r := crypto.NewReader(piece)
	s, err := readEpochs(&r)
	if err == nil {
		err = r.Done()
	}
	if err != nil {
		return s, err
	}

	got := message.State{}
	s.describe(&got, c)
	if s.now == nil { // A new member's configuration file differs from the one that the cluster began with.
		got.ConfigDigest = of.ConfigDigest
	}
	if got.Epoch != of.Epoch || got.ConfigDigest != of.ConfigDigest || got.NextConfigDigest != of.NextConfigDigest {
		return s, errors.New("the configuration does not match the certified one")
	}
	return s, nil
}

// needsEpochs reports whether the epochs of a state must be fetched, because the configuration does not imply them.
func (e *Engine) needsEpochs(s *message.State) bool {
	return s != nil && (s.ConfigDigest != e.cfg.ConfigDigest || !s.NextConfigDigest.IsZero())
}

// rejoin orders the next incarnation of a replica, provided that the request is validly signed, asks for the next
// incarnation in sequence, and does not come too soon. The rate is limited because each epoch costs all replicas a
// few hundred batches.
func (e *Engine) rejoin(r request.Rejoin, group *request.GroupView, exec *consensus.Exec) {
	params, next := e.nextEpoch(exec)

	// The replica must be a member, and must have signed the request itself. The nonce 0 is reserved for the
	// incarnations with which the cluster began.
	isMember := r.Replica < len(next.Replicas) && r.Replica < len(params.Keys) && params.Keys[r.Replica] != nil
	if r.Nonce == 0 || !isMember || !e.checkRejoin(r.Replica, params.Keys[r.Replica], group) {
		return
	}

	// Insisting on the next number makes it harmless to replay an old request.
	old := &next.Replicas[r.Replica]
	if r.Incarnation != old.Number+1 {
		return
	}

	// The agreed time may stand still after the clocks have been set back, which would prolong the pause. From version 1
	// on, the rules therefore go by the proposer's clock.
	nowUS := exec.TimeUS
	if e.cfg.RulesVersion > 0 {
		nowUS = e.run.wallUS
	}
	if !rules.PauseIsOver(e.cfg.RulesVersion, nowUS-old.BeganUS, e.cfg.RejoinPauseUS) {
		return
	}

	// The trail records only the first incarnation. Later ones merely regain a vote, and a faulty replica could ask for
	// any number of them.
	if old.Number == 0 {
		e.recordAct(request.Act{Kind: request.ActJoin, By: crypto.FormatPublicKey(params.Keys[r.Replica]),
			Changes: []request.Difference{{Name: fmt.Sprintf("nodes[%d].votes", r.Replica), Before: "no", After: "yes"}}})
	}

	*old = message.Incarnation{Number: r.Incarnation, Nonce: r.Nonce, BeganUS: nowUS}
	e.epochs.next = next
}

func (e *Engine) checkRejoin(replica int, key crypto.PublicKey, g *request.GroupView) bool {
	if e.cfg.CheckRejoin != nil {
		return e.cfg.CheckRejoin(replica, key, g)
	}
	return g.SignedBy(e.cfg.Cluster, key)
}

// nextEpoch returns the agreed values of the next epoch as ordered so far, and a copy of that epoch for the caller to
// modify. If none has been ordered, it returns a new one, which begins one window after the first checkpoint at or
// after the given batch.
func (e *Engine) nextEpoch(exec *consensus.Exec) (message.Params, *message.Epoch) {
	if old := e.epochs.next; old != nil {
		next := *old
		next.Replicas = slices.Clone(next.Replicas)
		return e.paramsOf(&next), &next
	}

	// Replicas may already be voting on later numbers. But a number beyond this boundary enters a window only once a
	// checkpoint that names the boundary is stable, so no correct replica votes past the end of the epoch.
	interval := e.cfg.Interval
	now := e.epochs.now
	next := &message.Epoch{
		Number: e.epochs.number(&e.cfg) + 1, Boundary: (exec.N+interval-1)/interval*interval + e.cfg.Window,
		Config: e.cfg.ConfigDigest, Replicas: make([]message.Incarnation, e.cfg.N),
	}

	if now != nil {
		next.Settings = now.Settings
	}
	for i := range next.Replicas {
		next.Replicas[i] = e.cfg.Incarnation(now, i)
	}
	return e.cfg.Params, next
}

// paramsOf returns the agreed values of an ordered epoch.
func (e *Engine) paramsOf(epoch *message.Epoch) message.Params {
	if epoch.Settings == nil || epoch.Config == e.cfg.ConfigDigest {
		return e.cfg.Params
	}

	params, err := e.cfg.Settle(epoch.Settings)
	if v := rules.VersionsOf(epoch.Settings); err != nil && v.Rules > rules.Latest {
		// The settings use a feature that this program does not know. CheckVersions stops it from executing that epoch.
		params = e.cfg.Params
		err = nil
		params.RulesVersion = v.Rules
		params.AppVersion = v.App
		params.ConfigDigest = epoch.Config
	}
	if err != nil {
		panic(fmt.Sprintf("execution: cannot read the settings of epoch %d: %v: run the same release as the other replicas",
			epoch.Number, err))
	}
	return params
}

// LeaveEpochs discards the epochs in the state, and puts the state into the given epoch, which begins with the
// configuration file that has the given digest.
func (e *Engine) LeaveEpochs(epoch uint64, config crypto.Digest) {
	e.epochs = epochs{}
	e.cfg.Epoch = epoch
	e.cfg.ConfigDigest = config
}

// takeRejoins executes the requests to rejoin in a batch. It returns the indexes of their groups, which the rest of
// execution must skip.
func (e *Engine) takeRejoins(exec *consensus.Exec) (taken []int) {
	for i := range exec.Batch.Groups {
		if r, ok := exec.Batch.Groups[i].Rejoin(); ok {
			e.rejoin(r, &exec.Batch.Groups[i], exec)
			taken = append(taken, i)
		}
	}
	return taken
}

// endEpoch begins the next epoch if batch n is its boundary. The state at the boundary is saved as soon as it is
// certified, so that a restart rarely has to replay batches under earlier settings and versions.
func (e *Engine) endEpoch(n uint64) {
	if !e.epochs.endAt(n) {
		return
	}

	oldAdmins := e.cfg.Admins
	oldRules := clienttable.AdminRulesOf(&e.cfg.Params)
	e.adoptParams()

	// No primary would order a former administrator's pending requests, so the replicas must stop waiting for them.
	// New rules or a new quorum also change what may be submitted under that name.
	rulesChanged := oldRules != clienttable.AdminRulesOf(&e.cfg.Params)
	if !slices.Equal(oldAdmins, e.cfg.Admins) || (rulesChanged && e.cfg.Limits.Signed) {
		e.out.Executed.Revoked = append(e.out.Executed.Revoked, request.AdminClient)
	}

	e.SaveSoon()
}
