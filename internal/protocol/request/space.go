package request

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pbft-go/pbft/crypto"
)

const (
	opSetSpace    = 7
	opRemoveSpace = 8

	maxPrefix = 128
	maxQuota  = 1 << 50
)

// MaxWriters is the maximum number of writers of a space.
const MaxWriters = 64

// ActSpace is the kind of act that sets or removes a space.
const ActSpace = "space"

// A Space is the operation that sets a space or, if it has no writers, removes one. Package tenancy converts it to
// statemachine.Space, which describes the fields.
type Space struct {
	Prefix  string
	Writers []string
	Quota   int
	Compact bool
}

// AppendOp appends the operation that puts s into effect, with the writers in canonical order.
func (s *Space) AppendOp(b []byte) []byte {
	if len(s.Writers) == 0 {
		return crypto.AppendString(append(b, opRemoveSpace), s.Prefix)
	}
	b = append(crypto.AppendU64(crypto.AppendString(append(b, opSetSpace), s.Prefix), uint64(s.Quota)), 0)
	if s.Compact {
		b[len(b)-1] = 1
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(s.Writers))) {
		b = crypto.AppendString(b, name)
	}
	return b
}

func isSpaceOp(kind Kind, code byte) bool {
	return kind == KindConfig && (code == opSetSpace || code == opRemoveSpace)
}

// HasSpace reports whether a group sets or removes a space.
func HasSpace(g *GroupView) bool { return g.hasOp(isSpaceOp) }

// NeedsRules3 reports whether a valid group has an operation that is reserved for version 3 of the rules.
func NeedsRules3(g GroupView) bool {
	return string(NameOf(g.Client)) == AdminClient && (HasSpace(&g) || g.GrantsNarrowRights() || NotesOrRejects(&g))
}

// ParseSpace decodes and validates the output of Space.AppendOp. The set of operations that it accepts must not change;
// see ParseConfigOp.
func ParseSpace(op []byte) (*Space, error) {
	r := crypto.NewReader(op)
	code := r.U8()
	s := &Space{Prefix: string(r.Bytes())}
	if code == opSetSpace {
		s.Quota = int(r.U64())
		s.Compact = r.U8() == 1
	}
	for r.Len() > 0 && r.Err() == nil && len(s.Writers) <= MaxWriters {
		s.Writers = append(s.Writers, string(r.Bytes()))
	}

	switch {
	case len(s.Prefix) > maxPrefix || !utf8.ValidString(s.Prefix):
		return nil, fmt.Errorf("a prefix must be valid UTF-8 of at most %d bytes, got %.200q", maxPrefix, s.Prefix)
	case len(s.Writers) > MaxWriters:
		return nil, fmt.Errorf("the space %q has more than %d writers: let some of them share a name", s.Prefix, MaxWriters)
	case uint64(s.Quota) > maxQuota:
		return nil, fmt.Errorf("a quota must be between 0 and %d bytes, got %d", int64(maxQuota), s.Quota)
	case !bytes.Equal(s.AppendOp(nil), op):
		return nil, errors.New("the operation on a space is not in its canonical encoding (see docs/spaces.md)")
	}

	for _, name := range s.Writers {
		if CheckClient(name) != nil || strings.Contains(name, "/") || name == AdminClient || name == MemberClient {
			return nil, fmt.Errorf("%.100q cannot be a writer: use a name that can be granted, which has 1 to %d bytes and "+
				"no slash, and is neither %q nor %q", name, MaxClientName, AdminClient, MemberClient)
		}
	}
	return s, nil
}
