package execution

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
)

// The register holds what version 1 of the rules remembers about administrators: their proposals, a record of the
// proposals that took effect, the number of client ids that each key has used, and who manages which name.
//
// It is stored in the client table, as the only result of a dedicated entry. Checkpoints, saves, state transfers and
// backups therefore carry it like any other result, and earlier releases can still verify a backup that contains it.

// registerID is the client id of the register's entry. It is not valid UTF-8, so no client can use it or ask for its
// result. It belongs to the name "admin", whose entries are never evicted.
const registerID = request.AdminClient + "/\xff"

// register is the decoded form of the register.
type register struct {
	serial    uint64            // the serial number of the most recent proposal
	proposals []*proposal       // the proposals that have not taken effect, oldest first
	record    []*proposal       // the proposals that have taken effect, in order of enactment
	usedIDs   map[string]int    // the number of client ids under each request.AdminID, while quotas are separate
	managers  map[string]string // for each managed name, the holder of the admin right who granted it

	changed bool // whether the copy in the client table is out of date
}

// A proposal is a request.Proposal together with its id and its decoded operation.
type proposal struct {
	request.Proposal
	id request.ProposalID
	op request.ConfigOp
}

func newProposal(p request.Proposal) *proposal {
	op, err := request.ParseConfigOp(p.Op)
	if err != nil { // It was validated with its batch, or certified as part of a state.
		panic(fmt.Sprintf("execution: proposal %d: %v (a bug: please report it)", p.Serial, err))
	}
	return &proposal{p, p.ID(), op}
}

func (r *register) encode() []byte {
	b := crypto.AppendU64(nil, r.serial)
	for _, list := range [][]*proposal{r.proposals, r.record} {
		b = crypto.AppendU32(b, uint32(len(list)))
		for _, p := range list {
			b = p.Append(b)
		}
	}
	b = crypto.AppendU32(b, uint32(len(r.usedIDs)))
	for _, owner := range slices.Sorted(maps.Keys(r.usedIDs)) {
		b = crypto.AppendU32(crypto.AppendString(b, owner), uint32(r.usedIDs[owner]))
	}
	b = crypto.AppendU32(b, uint32(len(r.managers)))
	for _, name := range slices.Sorted(maps.Keys(r.managers)) {
		b = crypto.AppendString(crypto.AppendString(b, name), r.managers[name])
	}
	return b
}

// loadRegister decodes the register in an entry of a verified client table. The entry may be nil.
func loadRegister(c *client) register {
	r := register{usedIDs: make(map[string]int), managers: make(map[string]string)}
	if c == nil || !c.executed(c.low) {
		return r
	}
	in := crypto.NewReader(c.outcome(c.low, 0).Value)
	r.serial = in.U64()
	for _, list := range []*[]*proposal{&r.proposals, &r.record} {
		for n := in.U32(); n > 0 && in.Err() == nil; n-- {
			p := request.ReadProposal(&in)
			p.Op = bytes.Clone(p.Op) // One old proposal must not keep the whole register in memory.
			*list = append(*list, newProposal(p))
		}
	}
	for n := in.U32(); n > 0 && in.Err() == nil; n-- {
		owner := string(in.Bytes())
		r.usedIDs[owner] = int(in.U32())
	}
	for n := in.U32(); n > 0 && in.Err() == nil; n-- {
		name := string(in.Bytes())
		r.managers[name] = string(in.Bytes())
	}
	if err := in.Done(); err != nil {
		panic(fmt.Sprintf("execution: cannot decode the register of proposals: %v (a bug: please report it)", err))
	}
	return r
}

// saveRegister writes the register to the client table if batch n has changed it. Each version is stored under the
// next request number and closes the previous one, because state transfer assumes that results never change.
func (t *clientTable) saveRegister(n uint64) {
	r := &t.grants.register
	if !r.changed {
		return
	}
	r.changed = false
	c := t.open([]byte(registerID), nil, n)
	x, value := c.high, r.encode()
	c.slide(x)
	c.markExecuted(x, n, 0, request.StatusOK, 0)
	c.writablePage(x).putValue(x%pageSize, false, value)
	c.bytes += len(value)
}

// hasRegister reports whether the client table has room for the register. It lacks room only if admin_quorum is 1 and
// the administrators have used up their client ids. In that case, proposals take effect without being recorded.
func (t *clientTable) hasRegister(r request.AdminRules) bool {
	return r.Separate() || t.byName[registerID] != nil || t.grants.ids[request.AdminClient] < AdminIDs
}
