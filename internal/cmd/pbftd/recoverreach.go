package pbftd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
)

// A quorum of votes proves that the hosts agree on a state, but not that it is the latest one, because hosts that have
// lost their data agree too. Each vote therefore says how far its data reaches, and finish compares those claims.

const (
	reachType            = "PBFT VOTE REACH"
	tagReach  crypto.Tag = "pbft1/reach\x00"
)

// An origin says where a host got the state that it votes for. The values are part of the format of a vote.
type origin uint8

const (
	unknownOrigin origin = iota // Release 0.4 sends no reach.
	ownData
	copiedData
	fetchedData
	backupData
)

var originNames = map[origin]string{
	ownData: "its own data", copiedData: "a copy of a survivor's data",
	fetchedData: "a replica that lost its data", backupData: "a backup",
}

// A reach says how far a voter's data goes. It is signed, but a faulty voter can sign anything.
type reach struct {
	origin    origin
	executed  uint64 // executed is the last batch of the old epoch that the state contains.
	committed uint64 // committed is the last batch that the host knows to be committed.
	accepted  uint64 // accepted is the last batch that was being ordered.
}

func (x reach) String() string {
	if x.origin == unknownOrigin {
		return "its vote does not say how far its data reaches"
	}
	return fmt.Sprintf("it has the batches up to %d, from %s", x.executed, originNames[x.origin])
}

func (x reach) encode() []byte {
	b := []byte{byte(x.origin)}
	for _, n := range []uint64{x.executed, x.committed, x.accepted} {
		b = crypto.AppendU64(b, n)
	}
	return b
}

// sign returns the encoded reach for a vote. It travels beside the ballot, so that release 0.4 can still read that.
func (x reach) sign(signer crypto.Signer, cluster crypto.ClusterID, vote string) []byte {
	signature := signer.Sign(cluster, tagReach, crypto.AppendString(x.encode(), vote))
	return crypto.AppendBytes(x.encode(), signature[:])
}

// readReach verifies the encoded reach that came with a ballot, and adds it to the ballot.
func (b *ballot) readReach(data []byte) error {
	in := crypto.NewReader(data)
	x, signature := reach{origin(in.U8()), in.U64(), in.U64(), in.U64()}, in.Bytes()
	if in.Done() != nil || originNames[x.origin] == "" || x.executed >= b.state.N || x.committed < x.executed {
		return errors.New("its second block is malformed")
	}
	err := crypto.Verify(b.key, b.plan.Cluster, tagReach, crypto.AppendString(x.encode(), b.vote), signature)
	if err == nil {
		b.reach = x
	}
	return err
}

// A verdict says what finishing with the state of a quorum would cost.
type verdict struct {
	last     uint64   // last is the last batch in that state. If no vote tells, it is an upper bound.
	losses   []string // losses lists the evidence that answered requests would be lost.
	warnings []string // warnings lists what cannot be ruled out.
}

// checkLoss reports what finishing with won would drop. Unless the operator accepts that, it is an error for a seal.
func (r *recovery) checkLoss(all []*ballot, won, mine *ballot) error {
	voters := votersOf(all, won)
	for _, i := range slices.Sorted(maps.Keys(voters)) {
		fmt.Fprintf(r.stderr, "  replica %d: %v\n", i, voters[i])
	}
	v := r.judge(all, won, mine)
	r.warnAll(v.warnings)
	if len(v.losses) == 0 {
		return nil
	}
	loss := fmt.Sprintf("any requests that were answered after batch %d would be lost:\n  %s",
		v.last, strings.Join(v.losses, "\n  "))
	if r.acceptLoss || won.plan.restores() {
		fmt.Fprintln(r.stderr, "warning:", loss)
		return nil
	}
	return fmt.Errorf("%s\nNothing was changed. To keep those requests, let the replicas catch up, or have everybody "+
		"seal a copy of the data that reaches furthest, and vote with --again. To drop them, or if you do not believe a "+
		"vote, add --accept-loss (see \"If requests would be lost\" in docs/recovery.md)", loss)
}

// votersOf returns the reach of each replica whose ballot matches won.
func votersOf(all []*ballot, won *ballot) map[int]reach {
	voters := map[int]reach{}
	for _, b := range all {
		if b.matches(won) {
			voters[b.replica] = cmp.Or(b.reach, voters[b.replica])
		}
	}
	return voters
}

// judge compares the state of won with all ballots, which include mine unless that is nil, and with this host's data.
//
// One claim to have more is enough, even against a quorum that denies it: the quorum may have begun again from nothing,
// or from old snapshots. A liar can therefore make the operators add a flag, but cannot hide a loss.
func (r *recovery) judge(all []*ballot, won, mine *ballot) (v verdict) {
	lose := func(format string, args ...any) {
		if line := fmt.Sprintf(format, args...); !slices.Contains(v.losses, line) {
			v.losses = append(v.losses, line)
		}
	}
	voters := votersOf(all, won)
	last, exact := lastBatch(voters, won)
	settled := last // This host's operator need not be asked about the batches up to settled.
	agrees := mine != nil && mine.matches(won)
	if agrees && mine.reach.origin != unknownOrigin {
		last, settled, exact = mine.reach.executed, mine.reach.committed, true
	}
	v.last = last
	undecided := map[int]bool{}
	for _, b := range all {
		x := b.reach
		switch {
		case !r.concerns(b, won):
		case x.committed > settled && (!b.matches(won) || x.committed > x.executed):
			lose("replica %d says that the cluster had committed batch %d", b.replica, x.committed)
		case x.origin == ownData && x.accepted > max(settled, x.executed):
			undecided[b.replica] = true
		case b.plan.restores() || b.matches(won) || exact && x.origin != unknownOrigin:
		case b.state.N > won.state.N || b.state.N == won.state.N && b.plan == won.plan:
			lose("replica %d has another state, and the votes do not tell which is the later one", b.replica)
		}
	}
	if r.held.Cluster == won.plan.Of && r.held.Committed > settled {
		lose("this host's own data goes on to batch %d", r.held.Committed)
	}
	if won.plan.restores() {
		return v
	}
	quorum, origins := protocol.Quorum(r.own.NumReplicas()), map[origin]int{}
	if len(undecided) >= quorum { // A loss of power may have erased every record of its execution.
		lose("a quorum had accepted a later batch, so it may have been executed")
	}
	for _, x := range voters {
		origins[x.origin]++
	}
	switch {
	case origins[fetchedData] == len(voters):
		lose("every vote for this state rests on a replica that lost its data, and no survivor confirms it")
	case origins[ownData] < quorum:
		v.warnings = append(v.warnings, fmt.Sprintf("only %d of these votes can be traced to a replica's own data; "+
			"if the other replicas had got further, the state lacks their last answers", origins[ownData]))
	}
	return v
}

// lastBatch returns the last batch in the state of won according to its voters, of which f may exaggerate. If none of
// them says, the result is an upper bound, and exact is false.
func lastBatch(voters map[int]reach, won *ballot) (last uint64, exact bool) {
	var claims []uint64
	for _, x := range voters {
		if x.origin != unknownOrigin {
			claims = append(claims, x.executed)
		}
	}
	if len(claims) == 0 {
		return won.state.N - 1, false
	}
	slices.Sort(claims)
	return claims[max(0, len(claims)-1-won.next.F())], true
}

// concerns reports whether b comes from a member, and is about the same cluster and the same outage as won.
func (r *recovery) concerns(b, won *ballot) bool {
	current := b.plan.Epoch > r.own.Epoch || b.plan.Epoch >= won.plan.Epoch
	return b.plan.Of == won.plan.Of && current && (b.isFromMemberOf(r.own) || b.isFromMemberOf(won.next))
}
