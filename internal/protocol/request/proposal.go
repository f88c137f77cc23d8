package request

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/crypto"
)

// A ProposalID identifies a proposal by its content, so an approval applies only to what the administrator has seen.
// It must not be abbreviated: an author who found two proposals with the same id could get one approved, and a faulty
// primary could then apply those approvals to the other. With half as many bytes, finding such a pair would take only
// 2^64 attempts.
type ProposalID [sha256.Size]byte

// String returns the id as 64 hexadecimal digits.
func (id ProposalID) String() string { return hex.EncodeToString(id[:]) }

// ParseProposalID parses the result of ProposalID.String.
func ParseProposalID(text string) (id ProposalID, err error) {
	b, err := hex.DecodeString(strings.TrimSpace(text))
	if err != nil || len(b) != len(id) {
		return id, fmt.Errorf("the id of a proposal must be given in full, as %d hexadecimal digits, got %q", 2*len(id), text)
	}
	return ProposalID(b), nil
}

// A ProposalState says what has become of a proposal. The values are part of the replicated state.
type ProposalState uint8

// The states of a proposal. All but the first are final.
const (
	ProposalOpen ProposalState = 1 + iota
	ProposalEnacted
	ProposalWithdrawn
	ProposalExpired
	ProposalVoid
	ProposalRejected
)

// String returns the state as one word.
func (s ProposalState) String() string {
	if s < ProposalOpen || s > ProposalRejected {
		return "unknown"
	}
	return [...]string{"open", "enacted", "withdrawn", "expired", "void", "rejected"}[s-ProposalOpen]
}

// A Proposal is a grant, a revocation or a change, together with the administrators who have
// approved it.
type Proposal struct {
	Serial uint64 // numbers a cluster's proposals from 1, so that no id occurs twice
	Author Key
	Op     []byte // an operation of KindConfig; never modified

	State     ProposalState
	Approvals []Key // the administrators who have approved, starting with Author
	CreatedUS int64 // the agreed time at which the proposal was made, in microseconds
	EnactedUS int64 // the agreed time at which it took effect, or 0 if it has not

	Rejections []Key // the administrators who have rejected it, and have not approved it since
}

// hasRejections is set in the stored state of a proposal if a list of rejections follows its approvals.
const hasRejections = 0x80

// ID computes the id of the proposal. It does not depend on the cluster's id, so that it stays the
// same when a backup is restored. The signature of an approval names the cluster.
func (p *Proposal) ID() ProposalID {
	b := crypto.AppendU64(crypto.AppendString(nil, "pbft proposal"), p.Serial)
	return sha256.Sum256(crypto.AppendBytes(append(b, p.Author[:]...), p.Op))
}

// Append appends the proposal in the encoding that is stored in the state.
func (p *Proposal) Append(b []byte) []byte {
	b = crypto.AppendBytes(append(crypto.AppendU64(b, p.Serial), p.Author[:]...), p.Op)
	if len(p.Rejections) == 0 {
		b = appendKeys(append(b, byte(p.State)), p.Approvals)
	} else {
		b = appendKeys(appendKeys(append(b, byte(p.State)|hasRejections), p.Approvals), p.Rejections)
	}
	return crypto.AppendU64(crypto.AppendU64(b, uint64(p.CreatedUS)), uint64(p.EnactedUS))
}

// Size returns the number of bytes that Append appends.
func (p *Proposal) Size() int {
	rejections := 4*min(len(p.Rejections), 1) + len(p.Rejections)*len(p.Author)
	return rejections + 8 + len(p.Author) + 4 + len(p.Op) + 1 + 4 + len(p.Approvals)*len(p.Author) + 8 + 8
}

// ReadProposal decodes the output of Proposal.Append. Op aliases the reader's bytes.
func ReadProposal(r *crypto.Reader) (p Proposal) {
	p.Serial = r.U64()
	p.Author = r.Digest()
	p.Op = r.Bytes()
	p.State = ProposalState(r.U8())

	p.Approvals = readKeys(r)
	if p.State&hasRejections != 0 {
		p.State &^= hasRejections
		p.Rejections = readKeys(r)
	}

	p.CreatedUS = int64(r.U64())
	p.EnactedUS = int64(r.U64())
	return p
}

func appendKeys(b []byte, keys []Key) []byte {
	b = crypto.AppendU32(b, uint32(len(keys)))
	for i := range keys {
		b = append(b, keys[i][:]...)
	}
	return b
}

func readKeys(r *crypto.Reader) (keys []Key) {
	for n := r.U32(); n > 0 && r.Err() == nil; n-- {
		keys = append(keys, r.Digest())
	}
	return keys
}

// A Vote is an administrator's request to approve or reject a proposal, or to withdraw one of their own.
type Vote struct {
	Proposal ProposalID
	Withdraw bool
	Reject   bool
}

// AppendOp appends the vote to b, encoded as an operation of KindConfig.
func (v *Vote) AppendOp(b []byte) []byte {
	code := byte(opApprove)
	if v.Withdraw {
		code = opWithdraw
	} else if v.Reject {
		code = opReject
	}
	return append(append(b, code), v.Proposal[:]...)
}

// parseVote decodes an operation whose code is opApprove, opWithdraw or opReject.
func parseVote(op []byte) (*Vote, error) {
	if size := len(ProposalID{}); len(op) != 1+size {
		return nil, fmt.Errorf("the id of a proposal must have %d bytes, got %d", size, len(op)-1)
	}
	return &Vote{Proposal: ProposalID(op[1:]), Withdraw: op[0] == opWithdraw, Reject: op[0] == opReject}, nil
}
