// Package orderedread answers the reads that have been ordered in a batch, without letting them change anything.
//
// The engine appends a batch's reads to its operations, so whatever records, repeats or checks the results of Apply
// covers theirs too. Only [Apply], which stands directly in front of the application, takes them off again. It answers
// them after the operations, so the application is still called once, and never has anything undone.
package orderedread

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// These limits on the size of a batch's answers, in bytes, are part of the rules. Without them, a few bytes of reads
// could ask for gigabytes. A read that finds no room gets request.Again.
const (
	MaxResults = 16 << 20
	// Up to maxFirstResults, each name still has its first read answered, or a busy name could shut out a quiet one.
	maxFirstResults = 2 * MaxResults
)

// A Tail describes the reads at the end of a batch's operations.
type Tail struct {
	Reads int
	Alone bool // Alone is set if the batch has nothing else for the application to do.
}

// State is implemented by the engine's state, and by its wrappers.
type State interface{ OrderedReads() Tail }

// TailOf returns the reads of the batch that is being applied to st.
func TailOf(st statemachine.View) Tail {
	if s, ok := st.(State); ok {
		return s.OrderedReads()
	}
	return Tail{}
}

// A Wrapper stands in for an application. It takes whole batches, and sees to it that their reads reach [Apply].
type Wrapper interface{ TakesOrderedReads() }

// An Answerer is a built-in application that needs more for an ordered read than a statemachine.StrictReader gets.
type Answerer interface {
	// AnswerRead appends the answer to reads.Ops[i] to b. It is called in ascending order from 0, and must not
	// change st.
	AnswerRead(reads *statemachine.Batch, i int, st statemachine.View, b []byte) ([]byte, request.Verdict)
	// Writes reports whether op would change st if it were executed at the given time.
	Writes(op []byte, st statemachine.View, timeUS int64) bool
}

// A Measurer is a built-in application whose small answers are given even if the batch has no room for others.
type Measurer interface {
	// MayBeSmall reports false if the answer to op is sure to exceed rules.SmallResult. Unless it does, the work for that
	// answer must be bounded.
	MayBeSmall(op []byte, st statemachine.View) bool
}

// Apply has app execute the operations of a batch, and then answers its reads.
func Apply(app statemachine.StateMachine, b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	tail := TailOf(st)
	if _, wraps := app.(Wrapper); wraps || tail.Reads == 0 {
		app.Apply(b, st, r)
		return
	}

	first := len(b.Ops) - tail.Reads
	writes := *b
	writes.Ops = b.Ops[:first:first]
	reads := *b
	reads.Ops = b.Ops[first:]
	reads.Timers = nil

	if !tail.Alone {
		app.Apply(&writes, st, r)
	}

	start := r.Size()
	served := make(map[string]bool)
	var answer []byte
	for i, op := range reads.Ops {
		limit := maxFirstResults
		if served[op.Caller()] {
			limit = MaxResults
		}

		verdict := request.Again
		if hasRoom := r.Size()-start < limit; hasRoom || mayBeSmall(app, op.Data, st) {
			served[op.Caller()] = true
			answer, verdict = answerRead(app, &reads, i, st, answer[:0])
			if !hasRoom && len(answer) > rules.SmallResult {
				verdict = request.Again
			}
		}
		r.Append(func(b []byte) []byte { return request.AppendReadResult(b, answer, verdict) })
	}
}

func mayBeSmall(app statemachine.StateMachine, op []byte, st statemachine.View) bool {
	m, measures := app.(Measurer)
	return measures && statemachine.RulesVersionOf(st) >= rules.SmallResultsSince && m.MayBeSmall(op, st)
}

func answerRead(
	app statemachine.StateMachine, reads *statemachine.Batch, i int, st statemachine.View, b []byte,
) ([]byte, request.Verdict) {
	if builtIn, ok := app.(Answerer); ok {
		return builtIn.AnswerRead(reads, i, st, b)
	}

	// Any other application may decline a read at some replicas only, so not even its Read can be tried.
	if !isStrict(app, reads.Version) {
		return b, request.Unsupported
	}

	op := reads.Ops[i]
	answer, ok := readAtTime(app, op.Data, statemachine.WithCaller(st, op.Caller()), reads.TimeUS, b)
	if !ok {
		return b, request.Writes
	}
	return answer, request.Answered
}

// Writes reports whether op is known to change the state if it is executed at the given time.
func Writes(app statemachine.StateMachine, op []byte, st statemachine.View, timeUS int64) bool {
	if builtIn, ok := app.(Answerer); ok {
		return builtIn.Writes(op, st, timeUS)
	}
	if !isStrict(app, statemachine.VersionOf(st)) {
		return false
	}

	_, answered := readAtTime(app, op, st, timeUS, nil)
	return !answered
}

// isStrict reports whether app has opted in as of one of its versions. An application that has no reads may omit Read.
func isStrict(app statemachine.StateMachine, version uint64) bool {
	strict, ok := app.(interface{ StrictReadsSince() uint64 })
	return ok && version >= strict.StrictReadsSince()
}

func readAtTime(app statemachine.StateMachine, op []byte, st statemachine.View, timeUS int64, b []byte) ([]byte, bool) {
	reader, ok := app.(statemachine.Reader)
	if !ok {
		return b, false
	}
	return reader.Read(op, statemachine.WithTime(st, timeUS), b)
}
