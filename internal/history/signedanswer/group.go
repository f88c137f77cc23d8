package signedanswer

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// GroupsSince is the rules version from which replicas sign SUBJECT_GROUP. It does not affect the state, but the
	// libraries go by this version.
	GroupsSince = 9

	// MaxGroupResults bounds the results that the answer for a group lists, in bytes. With the rest of the response, they
	// fit into the 4 MiB that gRPC clients accept by default.
	MaxGroupResults = 3 << 20
)

// ParseGroup returns the group in a call of SubmitGroup. It does not verify the signature.
func ParseGroup(in *pbftv1.SubmitGroupRequest) (request.GroupView, error) {
	const noOrigin = 0 // The replicas then send no replies, which the signed answer makes unnecessary.

	b := crypto.AppendBytes(slices.Clip(in.GetGroup()), in.GetSignature())
	g, err := request.ParseGroup(crypto.AppendU16(b, noOrigin))
	if err == nil && len(g.Signed()) != len(in.GetGroup()) {
		err = errors.New("the group does not end with its last request")
	}
	return g, err
}

// A GroupQuery asks which of some numbers a session has had executed.
type GroupQuery struct {
	Session uint64
	Client  string
	Numbers []uint64
}

// QueryOf returns the query about the requests of a group.
func QueryOf(g *request.GroupView) GroupQuery {
	q := GroupQuery{Session: g.Session, Client: string(g.Client), Numbers: make([]uint64, 0, g.Count)}
	var r request.Request
	for cursor := g.Cursor(); cursor.Next(&r); {
		q.Numbers = append(q.Numbers, r.Number)
	}
	return q
}

// Question returns the query as a question. It needs no nonce, because its answer stays true.
func (q GroupQuery) Question() *pbftv1.ProveRequest {
	op := crypto.AppendString(crypto.AppendU64(nil, q.Session), q.Client)
	for _, number := range q.Numbers {
		op = crypto.AppendU64(op, number)
	}
	return &pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_GROUP, Op: op, Nonce: make([]byte, NonceSize)}
}

// ParseGroupQuery decodes the op of a question.
func ParseGroupQuery(op []byte) (GroupQuery, error) {
	r := crypto.NewReader(op)
	q := GroupQuery{Session: r.U64(), Client: string(r.Bytes())}
	for r.Err() == nil && r.Len() > 0 && len(q.Numbers) < request.MaxGroup {
		q.Numbers = append(q.Numbers, r.U64())
	}

	if r.Done() != nil || !slices.IsSorted(q.Numbers) {
		return GroupQuery{}, errors.New("the question about a group is malformed")
	}
	return q, nil
}

// A GroupOutcome is the result of a GroupQuery.
type GroupOutcome struct {
	Batch   uint64
	Entries []GroupEntry // Entries is in ascending order of the numbers.
}

// A GroupEntry describes a request that was executed.
type GroupEntry struct {
	Number  uint64
	Request crypto.Digest
	Result  crypto.Digest
}

// RequestDigest returns the digest by which a GroupEntry names a request. It covers all that decides what is executed.
func RequestDigest(c crypto.ClusterID, r *request.Request) crypto.Digest {
	return c.Hash("pbft1/request\x00", []byte{byte(request.EncodedKind(r))}, r.Key, r.Op)
}

// Bytes returns the outcome as the result of an answer.
func (o GroupOutcome) Bytes() []byte {
	b := crypto.AppendU64(nil, o.Batch)
	for i := range o.Entries {
		e := &o.Entries[i]
		b = crypto.AppendU64(b, e.Number)
		b = append(append(b, e.Request[:]...), e.Result[:]...)
	}
	return b
}

// ParseGroupOutcome is the inverse of GroupOutcome.Bytes, for the result of a verified answer.
func ParseGroupOutcome(result []byte) GroupOutcome {
	r := crypto.NewReader(result)
	o := GroupOutcome{Batch: r.U64()}
	for r.Err() == nil && r.Len() > 0 {
		o.Entries = append(o.Entries, GroupEntry{Number: r.U64(), Request: r.Digest(), Result: r.Digest()})
	}
	return o
}

// CheckResults returns an error unless the results beside a verified answer are exactly those that it lists. Nobody
// can then withhold a result, or swap two.
func CheckResults(c crypto.ClusterID, out *pbftv1.SubmitGroupResponse) error {
	entries := ParseGroupOutcome(out.GetAnswer().GetResult()).Entries
	if len(out.GetResults()) != len(entries) {
		return fmt.Errorf("it has sent %d results, but the replicas have signed %d", len(out.GetResults()), len(entries))
	}

	for i, result := range out.GetResults() {
		if c.ValueDigest(result) != entries[i].Result {
			return fmt.Errorf("its result for request %d is not the one that the replicas have signed", entries[i].Number)
		}
	}
	return nil
}
