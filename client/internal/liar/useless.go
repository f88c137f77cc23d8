package liar

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// The responses in this file pass every check, but do not help the caller.

// understate lowers the request numbers that a response reports, and makes light of the demand for client ids.
//
// A faulty replica can have its peers sign any next number that a client id has passed, because that statement is
// true. The real replica behind the liar would never ask them to, so the liar signs in their place. It uses the keys of
// correct replicas for nothing else.
func (l *Liar) understate(m proto.Message) {
	// A client could make up for a small difference by trial and error.
	lower := func(n uint64) uint64 { return n - min(n, 1<<(30+l.random.IntN(20))) }

	for _, a := range partsOf[*pbftv1.Answer](m) {
		if a.GetSubject() != pbftv1.Subject_SUBJECT_PROGRESS || len(a.GetResult()) != 8 {
			continue
		}
		a.Result = binary.BigEndian.AppendUint64(nil, lower(binary.BigEndian.Uint64(a.GetResult())))
		for _, s := range a.GetSignatures() {
			l.signAnswer(int(s.GetReplica()), a, s)
		}
	}

	switch x := m.(type) {
	case *pbftv1.GetClientInfoResponse:
		x.Low = lower(x.GetLow())
		x.Next = lower(x.GetNext())
		x.LastExecuted /= 2
	case *pbftv1.ProveResponse:
		if ids := x.GetServiceIds(); ids != nil {
			ids.Creatable = uint32(len(ids.GetIdle()) + len(ids.GetBusy()))
			ids.Idle, ids.Busy = append(ids.GetBusy(), ids.GetCreatable()), ids.GetIdle()
		}
	case *pbftv1.SubmitResponse:
		x.Next = new(lower(x.GetNext()))
	case *pbftv1.SubmitGroupResponse:
		x.Next = lower(x.GetNext())
	}
}

// withhold removes one kind of thing that a response is valid without: results, proofs, or the outcome of a number.
func (l *Liar) withhold(m proto.Message) {
	switch l.random.IntN(4) {
	case 0:
		for _, p := range placesIn(m) {
			if name := p.field.Name(); name == chainField || name == proofsField {
				p.in.Clear(p.field)
			}
		}
	case 1:
		for _, x := range partsOf[*pbftv1.SubmitResponse](m) {
			x.Outcome = nil
		}
	default:
		l.bury(m)
	}
}

// bury replaces results with their digests, which is all that signatures and votes cover.
func (l *Liar) bury(m proto.Message) {
	tombstone := func(result []byte) *pbftv1.Tombstone {
		digest := l.o.Cluster.ValueDigest(result)
		return &pbftv1.Tombstone{Digest: digest[:], Size: uint64(len(result))}
	}

	for _, r := range partsOf[*pbftv1.Receipt](m) {
		if len(r.GetResult()) > 0 {
			r.Tombstone = tombstone(r.GetResult())
			r.Result = nil
		}
	}
	for _, group := range partsOf[*pbftv1.SubmitGroupResponse](m) {
		group.Results = group.GetResults()[:len(group.GetResults())/2]
	}
	for _, r := range partsOf[*pbftv1.Result](m) {
		if len(r.GetResult()) > 0 {
			r.Outcome = &pbftv1.Result_Tombstone{Tombstone: tombstone(r.GetResult())}
		}
	}
	for _, r := range partsOf[*pbftv1.Reply](m) {
		if len(r.GetResult()) > 0 {
			r.Outcome = &pbftv1.Reply_Tombstone{Tombstone: tombstone(r.GetResult())}
		}
	}
	for _, r := range partsOf[*pbftv1.ReadAnswer](m) {
		if len(r.GetResult()) > 0 {
			r.Digest = tombstone(r.GetResult()).GetDigest()
			r.Result = nil
		}
	}
}
