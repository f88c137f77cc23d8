package idempotency

import (
	"bytes"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A name's retention is read and set by an ordinary operation with a reserved prefix. Every release considers such a
// request valid, so the clients of earlier ones can still verify a history or a backup that has it. From version 8 of
// the rules on, execution does not pass it to the application.

const retentionPrefix = "\x00pbft: retention "

// A RetentionOp reads or sets the retention of a name.
type RetentionOp struct {
	Name string // Name is a scope. The empty name, and "admin" from an administrator, stand for the sender's own.
	Set  bool   // Set is false if the operation only reads.

	Own time.Duration // Own is the new retention in whole seconds, or 0 for the cluster's.

	// Changes is how often the retention has been set before. It keeps a faulty replica from holding the request back,
	// and undoing a later one with it.
	Changes uint64

	// Signature is the sender's, with TagRetention over Unsigned. It is needed to set a retention if clients have keys.
	// The signature of the request would not do, because proxies and applications sign operations that others write.
	Signature []byte
}

// TagRetention is the tag of RetentionOp.Signature.
const TagRetention crypto.Tag = "pbft1/retention\x00"

// Bytes returns the operation.
func (x RetentionOp) Bytes() []byte { return append(x.Unsigned(), x.Signature...) }

// Unsigned returns the operation without its signature.
func (x RetentionOp) Unsigned() []byte {
	b := crypto.AppendString([]byte(retentionPrefix), x.Name)
	if x.Set {
		b = crypto.AppendU32(b, uint32(x.Own/time.Second))
		b = crypto.AppendU64(b, x.Changes)
	}
	return b
}

// ParseRetentionOp decodes the operation of a request for which ConcernsRetention is true.
func ParseRetentionOp(op []byte) (x RetentionOp, ok bool) {
	r := crypto.NewReader(op[len(retentionPrefix):])
	x.Name = string(r.Bytes())
	if r.Len() > 0 {
		x.Set = true
		x.Own = time.Duration(r.U32()) * time.Second
		x.Changes = r.U64()
	}

	if r.Len() == crypto.SignatureSize {
		x.Signature = op[len(op)-r.Len():]
	}
	return x, r.Err() == nil && r.Len() == len(x.Signature) && len(x.Name) <= request.MaxClientName
}

// ConcernsRetention reports whether a request reads or sets a retention.
func ConcernsRetention(r *request.Request) bool {
	return r.Kind == request.KindOperation && r.Key == nil && bytes.HasPrefix(r.Op, []byte(retentionPrefix))
}

// HolderMaySend reports whether a holder of the admin right may send a group under the name "admin", given the version
// of the rules in force.
func HolderMaySend(g *request.GroupView, version uint64) bool {
	if g.OnlyGrants() {
		return true
	}

	var r request.Request
	cur := g.Cursor()
	return version >= rules.RetentionsSince && g.Count == 1 && cur.Next(&r) && ConcernsRetention(&r)
}

// A Retention is the result of a RetentionOp that has not been refused.
type Retention struct {
	Own     time.Duration // Own is 0 if the name has the cluster's retention.
	Cluster time.Duration
	Changes uint64
}

// InForce returns the retention that applies. The cluster's may have been lowered below the name's own.
func (r Retention) InForce() time.Duration {
	if r.Own == 0 {
		return r.Cluster
	}
	return min(r.Own, r.Cluster)
}

// Result returns r as the result of an operation.
func (r Retention) Result() string {
	return rules.RetentionIs.With(int64(r.Own/time.Second), int64(r.Cluster/time.Second), r.Changes)
}

// ParseRetention is the inverse of Result.
func ParseRetention(result string) (r Retention, ok bool) {
	var own, cluster int64
	_, err := fmt.Sscanf(result, string(rules.RetentionIs), &own, &cluster, &r.Changes)

	r.Own = time.Duration(own) * time.Second
	r.Cluster = time.Duration(cluster) * time.Second
	return r, err == nil
}
