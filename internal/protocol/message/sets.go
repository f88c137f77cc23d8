package message

import (
	"bytes"
	"cmp"
	"fmt"
)

// CheckSets validates the sets P and Q of a view change (protocol.md 3.7). Every entry must lie in the window and
// belong to an earlier view, each sequence number may have at most one entry in P and perNumber entries in Q, and each
// entry in P must have a matching entry in Q from the same view or a later one. CheckSets does not verify the signature
// or the certificate. A view change that fails these checks comes from a faulty replica and is ignored.
func (m *ViewChange) CheckSets(window uint64, perNumber int) error {
	if m.NewView == 0 {
		return fmt.Errorf("view change of replica %d: it asks for view 0, which needs no view change", m.Replica)
	}

	if err := m.checkSet("P", m.P, window, 1); err != nil {
		return err
	}
	if err := m.checkSet("Q", m.Q, window, perNumber); err != nil {
		return err
	}

	// Both sets are now known to be sorted, so a single pass over Q finds the match for each entry of P.
	q := m.Q
	for _, p := range m.P {
		for len(q) > 0 && order(q[0], p) < 0 {
			q = q[1:]
		}
		if len(q) == 0 || order(q[0], p) != 0 || q[0].View < p.View {
			return fmt.Errorf("view change of replica %d: it claims to have prepared %s at %d in view %d without having "+
				"pre-prepared it",
				m.Replica, p.Digest, p.N, p.View)
		}
	}
	return nil
}

// checkSet validates one of the two sets. The argument what is the name of the set, for use in errors.
func (m *ViewChange) checkSet(what string, set []PQ, window uint64, perNumber int) error {
	atNumber := 0 // atNumber counts the entries with the current sequence number.
	for i, e := range set {
		if i > 0 && order(set[i-1], e) >= 0 {
			return fmt.Errorf("view change of replica %d: %s is not sorted, or holds an entry twice, at %d",
				m.Replica, what, e.N)
		}

		atNumber++
		if i == 0 || set[i-1].N != e.N {
			atNumber = 1
		}

		switch {
		case e.N <= m.H || e.N-m.H > window:
			return fmt.Errorf("view change of replica %d: %s has an entry at %d, which is outside the window from %d to %d",
				m.Replica, what, e.N, m.H+1, m.H+window)
		case e.View >= m.NewView:
			return fmt.Errorf("view change of replica %d: %s has an entry from view %d, although it asks for view %d",
				m.Replica, what, e.View, m.NewView)
		case atNumber > perNumber:
			return fmt.Errorf("view change of replica %d: %s has more than %d entries at %d", m.Replica, what, perNumber, e.N)
		}
	}
	return nil
}

// order compares two entries by sequence number, then by digest.
func order(a, b PQ) int {
	return cmp.Or(cmp.Compare(a.N, b.N), bytes.Compare(a.Digest[:], b.Digest[:]))
}
