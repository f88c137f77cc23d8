package request

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

// A client copies the values that its caller does not name from the name's current grant. From version 10 of the rules
// on, the replicas count the changes of each name, and a grant can cite that count, its revision. It is then refused
// once the name has changed again, so neither a stale copy nor a request that a faulty primary has withheld can undo a
// later change.
//
// A revocation cites nothing, or a thief could dodge it by changing the name all the time.

const opCitingGrant = 13

// AppendCitingOp is like AppendOp for a grant, but cites the revision of the name that the grant replaces.
func (g *Grant) AppendCitingOp(b []byte, revision uint64) []byte {
	return g.AppendOp(crypto.AppendU64(append(b, opCitingGrant), revision))
}

// parseCitingGrant decodes the output of AppendCitingOp.
func parseCitingGrant(op []byte) (g Grant, revision *uint64, err error) {
	r := crypto.NewReader(op[1:])
	revision = new(r.U64())
	if err := r.Err(); err != nil {
		return g, nil, fmt.Errorf("grant: %w", err)
	}

	g, err = ParseGrant(op[len(op)-r.Len():])
	if err == nil && g.Rights == 0 {
		err = errors.New("grant: a revocation cannot cite a revision")
	}
	return g, revision, err
}

// CitesRevision reports whether a valid group has a grant that cites a revision.
func CitesRevision(g GroupView) bool {
	return string(NameOf(g.Client)) == AdminClient &&
		g.hasOp(func(kind Kind, code byte) bool { return kind == KindConfig && code == opCitingGrant })
}
