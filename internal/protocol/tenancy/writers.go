// Package tenancy works out which spaces the organisations get, and what becomes of them when the organisations change
// (docs/spaces.md). Replicas execute its results, and clients describe them to those who approve a change.
//
// Everything here is replicated behaviour, so changing it needs a new version of the rules.
package tenancy

import (
	"bytes"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Nobody is the writer of a read-only space. An operation cannot simply list none, because that removes the space.
const Nobody = "@" + rules.Nobody

// hasEndings begins the system entry of a space whose writers stand for endings. Earlier rules allowed a client to be
// called @north, and a space from that time must not open itself to other clients when the rules are raised.
var hasEndings = []byte{'@'}

// EndingOf returns north for the writer @north, and "" for a writer that names one client.
func EndingOf(writer string) string {
	if ending := rules.EndingOf(writer); writer == "@"+ending {
		return ending
	}
	return ""
}

// SpaceOf returns the space that an operation sets under the given version of the rules.
func SpaceOf(op *request.Space, version uint64) protocol.Space {
	s := protocol.Space{Prefix: op.Prefix, Quota: op.Quota, Compact: op.Compact}
	for _, writer := range op.Writers {
		switch ending := EndingOf(writer); {
		case ending == "" || version < rules.OwnSpacesSince:
			s.Writers = append(s.Writers, writer)
		case writer != Nobody:
			s.Endings = append(s.Endings, ending)
		}
	}
	return s
}

// OpOf returns the operation that sets a space, which is also the form in which users see it.
func OpOf(s protocol.Space) *request.Space {
	writers := slices.Clone(s.Writers)
	for _, ending := range s.Endings {
		writers = append(writers, "@"+ending)
	}
	if len(writers) == 0 {
		writers = []string{Nobody}
	}

	slices.Sort(writers)
	return &request.Space{Prefix: s.Prefix, Writers: writers, Quota: s.Quota, Compact: s.Compact}
}

// Encode returns the system entry that holds a space.
func Encode(s protocol.Space) []byte {
	if len(s.Endings) == 0 && len(s.Writers) > 0 {
		return OpOf(s).AppendOp(nil)
	}
	return OpOf(s).AppendOp(slices.Clone(hasEndings))
}

// Decode is the inverse of Encode.
func Decode(entry []byte) (protocol.Space, error) {
	entry, marked := bytes.CutPrefix(entry, hasEndings)
	op, err := request.ParseSpace(entry)
	switch {
	case err != nil:
		return protocol.Space{}, err
	case marked:
		return SpaceOf(op, rules.OwnSpacesSince), nil
	}
	return SpaceOf(op, rules.SpacesSince), nil
}

// Search returns the position that a prefix has in a list of spaces, or would have, and reports whether it is there.
func Search(list []protocol.Space, prefix string) (int, bool) {
	return slices.BinarySearchFunc(list, prefix, func(s protocol.Space, prefix string) int {
		return strings.Compare(s.Prefix, prefix)
	})
}

// Overlap returns the prefix of a space that would have keys in common with a space of the given prefix, if any.
func Overlap(list []protocol.Space, prefix string) (other string, found bool) {
	// The list is sorted and free of overlaps, so only the two neighbours can overlap.
	switch i, _ := Search(list, prefix); {
	case i > 0 && strings.HasPrefix(prefix, list[i-1].Prefix):
		return list[i-1].Prefix, true
	case i < len(list) && strings.HasPrefix(list[i].Prefix, prefix):
		return list[i].Prefix, true
	}
	return "", false
}

// Quotas returns the sum of the quotas.
func Quotas(list []protocol.Space) (sum int) {
	for i := range list {
		sum += list[i].Quota
	}
	return sum
}
