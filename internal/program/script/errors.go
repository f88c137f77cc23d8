package script

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"unicode/utf8"
)

// MaxErrorBytes limits the text of an [Error].
const MaxErrorBytes = 1000

// maxQuotedBytes limits a name or value that a message quotes.
const maxQuotedBytes = 64

var (
	// ErrFuel means that a call has used all of its fuel.
	ErrFuel = errors.New("the program ran out of fuel")
	// ErrInternal means that this package has a bug.
	ErrInternal = errors.New("the evaluator failed; this is a bug, so please report it")
)

// An Error says why a call failed. Its text is the same on every replica.
//
// It wraps [ErrFuel], [ErrInternal], or what the host passed to [Thread.Fail]. A program can imitate their texts, but
// cannot deceive [errors.Is].
type Error struct {
	// Trace lists the program's active functions, with the outermost first.
	Trace []Location
	// Debug holds Go's panic and stack after [ErrInternal]. It differs between replicas, so it is only for logs.
	Debug string

	cause error
}

// A Location is the line that an active function had reached.
type Location struct {
	Function string // Function is a name, "lambda" or "top level".
	Line     int
}

// Error returns at most [MaxErrorBytes]. A program's own message may contain any bytes.
func (e *Error) Error() string {
	return shorten(e.cause.Error(), MaxErrorBytes)
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error {
	return e.cause
}

// A failure is the value of a panic that ends a call on purpose. Programs cannot catch errors, so nothing is restored
// on the way out, and the thread still describes the place of the failure.
type failure struct {
	cause error
}

var outOfFuel = &failure{cause: ErrFuel}

// failf returns a failure. Avoid the verb %q, which depends on Go's Unicode tables, and use Quote instead.
func failf(format string, args ...any) *failure {
	return &failure{cause: fmt.Errorf(format, args...)}
}

// Fail ends the call with an error, whose text must be the same on every replica. It does not return.
func (t *Thread) Fail(err error) {
	panic(&failure{cause: err})
}

// Failf is like Fail, but formats the text. Use [Quote] instead of %q, which depends on Go's Unicode tables.
func (t *Thread) Failf(format string, args ...any) {
	panic(failf(format, args...))
}

// explain turns a recovered panic into an error, unless it is the host's.
func (t *Thread) explain(recovered any) *Error {
	if failed, ok := recovered.(*failure); ok {
		return &Error{Trace: t.trace(), cause: failed.cause}
	}
	if t.inHost {
		panic(recovered)
	}
	return &Error{Trace: t.trace(), Debug: fmt.Sprintf("%v\n%s", recovered, debug.Stack()), cause: ErrInternal}
}

func (t *Thread) trace() []Location {
	var trace []Location
	for f := t.active; f != nil; f = f.caller {
		name := "top level"
		if f.function != nil {
			name = f.function.name
		}
		trace = append(trace, Location{Function: name, Line: int(f.line)})
	}

	slices.Reverse(trace)
	return trace
}

// Quote quotes a string for an error message, as repr does. It keeps only the beginning of a long string.
func Quote(s string) string {
	p := printer{Thread: &Thread{fuel: MaxFuel}}
	p.quote(brief(s))
	return p.String()
}

// brief shortens a name or value for a message.
func brief(s string) string {
	return shorten(s, maxQuotedBytes)
}

// shorten returns at most limit bytes, without splitting a character.
func shorten(s string, limit int) string {
	if len(s) <= limit {
		return s
	}

	end := limit - len("...")
	for moved := 1; moved < utf8.UTFMax && !utf8.RuneStart(s[end]); moved++ {
		end--
	}
	return s[:end] + "..."
}

// plural returns a phrase such as "1 value" or "2 values".
func plural(count int, noun string) string {
	if count == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", count, noun)
}
