package clienttable

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// The register holds what the rules remember about administrators, from version 1 on: their proposals, a record of the
// proposals that took effect, the number of client ids that each key has used, and who manages which name.
//
// The register is replicated state, which the table stores. Package execution decides when a proposal is
// made, approved and enacted.

// A Register is the decoded form of the register.
type Register struct {
	Serial    uint64            // the serial number of the most recent proposal
	Proposals []*Proposal       // the proposals that have not taken effect, oldest first
	Record    []*Proposal       // the proposals that have taken effect, in order of enactment
	UsedIDs   map[string]int    // the number of client ids under each request.AdminID, while quotas are separate
	Managers  map[string]string // for each managed name, the holder of the admin right who granted it

	Changed bool // whether the stored copy is out of date; set by whoever modifies a field
}

// A Proposal is a request.Proposal together with its id and its decoded operation.
type Proposal struct {
	request.Proposal
	ID      request.ProposalID
	Decoded request.ConfigOp

	ProgramDigest crypto.Digest // the digest of Decoded.Program, if that is set
}

// NewProposal decodes the operation of p, which must be valid.
func NewProposal(p request.Proposal) *Proposal {
	op, err := request.ParseConfigOp(p.Op)
	if err != nil { // It was validated with its batch, or certified as part of a state.
		panic(fmt.Sprintf("execution: proposal %d: %v (a bug: please report it)", p.Serial, err))
	}

	proposal := &Proposal{Proposal: p, ID: p.ID(), Decoded: op}
	if op.Program != nil {
		proposal.ProgramDigest = op.Program.Digest()
	}
	return proposal
}

// Encode returns the form in which the register is stored and hashed.
func (r *Register) Encode() []byte {
	b := crypto.AppendU64(nil, r.Serial)
	for _, list := range [][]*Proposal{r.Proposals, r.Record} {
		b = crypto.AppendU32(b, uint32(len(list)))
		for _, p := range list {
			b = p.Append(b)
		}
	}
	b = crypto.AppendU32(b, uint32(len(r.UsedIDs)))
	for _, owner := range slices.Sorted(maps.Keys(r.UsedIDs)) {
		b = crypto.AppendU32(crypto.AppendString(b, owner), uint32(r.UsedIDs[owner]))
	}
	b = crypto.AppendU32(b, uint32(len(r.Managers)))
	for _, name := range slices.Sorted(maps.Keys(r.Managers)) {
		b = crypto.AppendString(crypto.AppendString(b, name), r.Managers[name])
	}
	return b
}

// NewRegister returns an empty register.
func NewRegister() Register {
	return Register{UsedIDs: make(map[string]int), Managers: make(map[string]string)}
}

// DecodeRegister decodes the output of Encode.
func DecodeRegister(b []byte) (Register, error) {
	r := NewRegister()
	in := crypto.NewReader(b)
	r.Serial = in.U64()
	for _, list := range []*[]*Proposal{&r.Proposals, &r.Record} {
		for n := in.U32(); n > 0 && in.Err() == nil; n-- {
			p := request.ReadProposal(&in)
			p.Op = bytes.Clone(p.Op) // One old proposal must not keep the whole register in memory.
			*list = append(*list, NewProposal(p))
		}
	}
	for n := in.U32(); n > 0 && in.Err() == nil; n-- {
		owner := string(in.Bytes())
		r.UsedIDs[owner] = int(in.U32())
	}
	for n := in.U32(); n > 0 && in.Err() == nil; n-- {
		name := string(in.Bytes())
		r.Managers[name] = string(in.Bytes())
	}
	return r, in.Done()
}
