package quorum

import (
	"fmt"
	"slices"
	"strings"
)

// A Tally holds each replica's latest statement on one question. A statement must include everything that the
// caller will rely on, since any other part of an answer may come from a single faulty replica.
//
// The voters are passed to each decision, so that statements collected before a change of members are counted against
// the new set of voters. The zero value is an empty tally. A Tally is not safe for concurrent use.
type Tally[S comparable] struct{ votes []vote[S] }

type vote[S comparable] struct {
	replica   int
	statement S
}

// Add records a replica's statement in place of its previous one. It returns the replicas that
// say the same, including this one.
func (t *Tally[S]) Add(replica int, statement S) Set {
	t.Drop(replica)
	t.votes = append(t.votes, vote[S]{replica: replica, statement: statement})
	return t.Saying(statement)
}

// Drop forgets what a replica has said.
func (t *Tally[S]) Drop(replica int) {
	t.votes = slices.DeleteFunc(t.votes, func(v vote[S]) bool { return v.replica == replica })
}

// Of returns a replica's statement, or false if it has made none.
func (t *Tally[S]) Of(replica int) (statement S, ok bool) {
	for _, v := range t.votes {
		if v.replica == replica {
			return v.statement, true
		}
	}
	return statement, false
}

// Heard returns the replicas that have made a statement.
func (t *Tally[S]) Heard() (s Set) {
	for _, v := range t.votes {
		s = s.With(v.replica)
	}
	return s
}

// Saying returns the replicas that have made the given statement.
func (t *Tally[S]) Saying(statement S) (s Set) {
	for _, v := range t.votes {
		if v.statement == statement {
			s = s.With(v.replica)
		}
	}
	return s
}

// Agreed returns the statement that the most voters have made, provided that at least f+1 have made it. In a
// tie it returns the statement that was made first.
func (t *Tally[S]) Agreed(voters Voters) (statement S, ok bool) {
	var best Set
	for _, v := range t.votes {
		if s := t.Saying(v.statement); voters.Vouch(s) && voters.Count(s) > voters.Count(best) {
			statement = v.statement
			best = s
			ok = true
		}
	}
	return statement, ok
}

// Explain returns the reason that f+1 voters give for a refusal. If there is no such reason, it quotes each
// replica's text as that replica's claim, so that advice from a faulty replica cannot be mistaken for the
// cluster's.
func Explain(reasons *Tally[string], voters Voters) string {
	if text, ok := reasons.Agreed(voters); ok {
		return text
	}
	var b strings.Builder
	b.WriteString("the replicas give different reasons, any of which may be a lie")
	for i := range voters.All() {
		if text, ok := reasons.Of(i); ok {
			fmt.Fprintf(&b, "; replica %d says %.300q", i, text)
		}
	}
	return b.String()
}
