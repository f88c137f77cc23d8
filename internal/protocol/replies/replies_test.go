package replies

import (
	"reflect"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const session = 42

var (
	cluster = crypto.ClusterID{7}
	four    = quorum.Everybody(4)
)

func blockOf(results ...request.Result) BlockVote {
	return OfBlock(cluster, session, crypto.Digest{}, results)
}

func (l List) all() (results []request.Result) {
	for len(l) > 0 {
		results = append(results, request.Result{})
		l = l.Next(&results[len(results)-1])
	}
	return results
}

func (l *Ledger) from(replica int) Sender { return Sender{Replica: replica, Ledger: l} }

func TestAListHoldsOnlyWhatItsDigestCovers(t *testing.T) {
	want := []request.Result{resultAt(1), tombstoneOf(resultAt(2)), {Status: request.StatusExpired, Value: []byte{}}}
	sent := slices.Clone(want)
	sent[0].Size = 9
	sent[1].Value = []byte("lie")

	if got := List(blockOf(sent...).value).all(); !reflect.DeepEqual(got, want) {
		t.Errorf("the results are %+v, want %+v", got, want)
	}
}

func TestAReplicaDisplacesOnlyItsOwnBlocks(t *testing.T) {
	var l Ledger
	var b Blocks
	b.Add(four, l.from(1), 5, blockOf(resultAt(5)))
	for n := range uint64(10 * Recent) {
		b.Add(four, l.from(0), n, blockOf(resultAt(0)))
	}

	if want := Recent * cap(blockOf(resultAt(0)).value); len(b.open) != Recent+1 || l.Held(0) != want {
		t.Errorf("%d blocks are open and %d bytes are held, want %d and %d", len(b.open), l.Held(0), Recent+1, want)
	}
	if b.Add(four, l.from(2), 5, OfBlockDigest(blockOf(resultAt(5)).key)).Results == nil {
		t.Error("the correct replica's block is gone")
	}
}

// The block that was forgotten may have reported the request's execution.
func TestAReplicaThatHasLostAVoteProvesNoRefusal(t *testing.T) {
	var l Ledger
	var b Blocks
	for n := uint64(1); n <= Recent+1; n++ {
		b.Add(four, l.from(1), n, blockOf(resultAt(n)))
	}
	for n := uint64(2); n <= Recent+1; n++ {
		b.Add(four, l.from(2), n, blockOf(resultAt(n)))
	}

	if !b.Unconfirmed(1, 0) || b.Unconfirmed(2, 0) || b.Unconfirmed(1, 1) {
		t.Error("only replica 1 has sent an unconfirmed block, and only at time 0")
	}
}

func TestAValueBeyondTheAllowanceDecidesWhenItArrives(t *testing.T) {
	var l Ledger
	for i := range four.All() {
		l.held[i] = Allowance
	}
	truth := resultAt(5)

	var b Blocks
	b.Add(four, l.from(0), 5, blockOf(truth))
	if b.Add(four, l.from(1), 5, OfBlockDigest(blockOf(truth).key)).Results != nil || !b.Starved(1) {
		t.Error("results were kept beyond the allowance, or are not missed")
	}
	if b.Add(four, l.from(0), 5, blockOf(truth)).Results == nil {
		t.Error("the results were sent again, but not accepted")
	}

	var r Read
	digest := OfRead(cluster, cluster.ValueDigest(truth.Value), nil)
	for i, vote := range []ReadVote{OfRead(cluster, crypto.Digest{}, truth.Value), digest, digest} {
		if _, confirmed := r.Add(four, l.from(i), Answer{Vote: vote, HasN: true, N: 5}); confirmed {
			t.Error("the result of a read was kept beyond the allowance")
		}
	}
	if _, confirmed := r.AddPinned(four, l.from(0), 5, OfRead(cluster, crypto.Digest{}, truth.Value)); !confirmed {
		t.Error("the result of a read was sent again, but not accepted")
	}
}

func TestAValueThatWasDroppedIsNotGone(t *testing.T) {
	var l Ledger
	l.held[1] = Allowance
	value := OfResult(cluster, session, new(resultAt(5)))
	gone := OfResult(cluster, session, new(tombstoneOf(resultAt(5))))

	for _, last := range []ResultVote{value, gone} {
		var r Request
		r.Add(four, l.from(1), value)
		if won, confirmed := r.Add(four, l.from(0), gone); confirmed {
			t.Errorf("one tombstone has made the outcome %+v", won)
		}
		if won, confirmed := r.Add(four, l.from(2), last); !confirmed || won.Result.Tombstone == last.full {
			t.Errorf("the outcome is %+v (%t), although the last vote has the value: %t", won, confirmed, last.full)
		}
	}
}

func TestTheTextsOfRefusalsAreCharged(t *testing.T) {
	var l Ledger
	var r Request
	l.held[2] = Allowance
	text := string(make([]byte, 2*MaxReason))
	for i := range 3 {
		r.Refuse(l.from(i), OfRefusal(cluster, 1, text))
	}

	code, reason := r.Reason(four)
	if l.Held(0) != MaxReason || l.Held(2) != Allowance || code != 1 || reason != text[:MaxReason] {
		t.Errorf("the ledger is %v, and the reason has the code %d and %d bytes", l.held[:3], code, len(reason))
	}
}
