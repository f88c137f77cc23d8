package request

import (
	"crypto/sha256"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

const opProgram = 12

// MaxProgram is the maximum size of a program's source, in bytes. It leaves an author who has proposed the largest
// program enough of rules.MaxProposalBytes for urgent revocations.
const MaxProgram = 48 << 10

// The words with which the audit trail describes programs. They are part of the replicated state.
const (
	ActProgram    = "program"    // the administrators have approved a program
	ActActivation = "activation" // the replicas have tried to activate it

	ChangeProgram  = "program"  // the SHA-256 of the source
	ChangeLanguage = "language" // the version of the language in which it is to run
	ChangeOutcome  = "outcome"  // OutcomeActivated or OutcomeFailed
	ChangeError    = "error"    // why an activation has failed

	OutcomeActivated = "activated"
	OutcomeFailed    = "failed"
)

// A Program is the operation that deploys a program.
type Program struct {
	// From is the digest of the program to be replaced, or zero for the first one. The operation is refused if any other
	// is active, because the author's migration and the approvers' review both depend on it.
	From crypto.Digest
	// Language is the app_version for which the source was written.
	Language uint64
	Source   string
}

// Digest returns the SHA-256 of the source. It does not depend on the cluster, so anybody can compare it with a file.
func (p *Program) Digest() crypto.Digest { return sha256.Sum256([]byte(p.Source)) }

// AppendOp appends the program to b, encoded as an operation of KindConfig.
func (p *Program) AppendOp(b []byte) []byte {
	b = append(b, opProgram)
	b = append(b, p.From[:]...)
	b = crypto.AppendU64(b, p.Language)
	return crypto.AppendString(b, p.Source)
}

// CheckProgramSize returns an error unless a source of n bytes can be deployed.
func CheckProgramSize(n int) error {
	if n == 0 || n > MaxProgram {
		return fmt.Errorf("the source of a program must have between 1 and %d bytes, got %d", MaxProgram, n)
	}
	return nil
}

// parseProgram decodes the output of Program.AppendOp. It ignores the syntax of the source, so that the validity of a
// batch never depends on a parser.
func parseProgram(op []byte) (*Program, error) {
	r := crypto.NewReader(op[1:])
	p := &Program{From: r.Digest(), Language: r.U64(), Source: string(r.Bytes())}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("deployment of a program: %w", err)
	}
	return p, CheckProgramSize(len(p.Source))
}

// HasProgram reports whether a valid group proposes a program.
func HasProgram(g *GroupView) bool {
	if string(NameOf(g.Client)) != AdminClient {
		return false
	}
	return g.hasOp(func(kind Kind, code byte) bool { return kind == KindConfig && code == opProgram })
}
