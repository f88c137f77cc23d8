package script

import "slices"

const (
	// MaxFuel is the most fuel that a call can have. It keeps the sum of a few lengths within 32 bits.
	MaxFuel = 1 << 28

	// maxDepth limits the nesting of calls, and separately that of values. With maxNesting, it bounds Go's stack.
	maxDepth = 100
)

// These are the common prices. A unit of fuel buys about one nanosecond, or one byte of memory.
const (
	stepPrice   = 32            // evaluating a node of the syntax tree, or visiting or copying an element
	appendPrice = 3 * stepPrice // adding an element to a list, including its share of the list's growth
	entryPrice  = 8 * stepPrice // adding an entry to a dict, likewise
	copyPrice   = 1             // copying, comparing or hashing a byte
	scanPrice   = 4             // examining a byte in a loop
)

// Options describe one call.
type Options struct {
	// Fuel is the call's budget, up to [MaxFuel].
	Fuel int64
	// Host is what [Thread.Host] returns to the host's functions.
	Host any
	// Print receives the text of each print, without a final newline. It may be nil, which saves no fuel.
	Print func(text string)

	language Language // Program.Run sets this.
}

// A Thread is one call in progress. It can change only the lists and dicts that it has created, so no call affects
// another.
//
// Its methods end a failing call with a panic, which [Run] recovers. Use them only inside Run, on the same goroutine.
type Thread struct {
	options Options
	fuel    int64  // fuel is what remains.
	active  *frame // active belongs to the innermost function.
	calls   int    // calls counts the active frames.
	depth   int    // depth is how far a recursive operation has descended into a value.
	inHost  bool   // inHost is true while the host's code runs.
}

// Run runs body on a new thread, and returns the fuel that it used. Any error is an [*Error].
//
// A bug in the evaluator strikes every replica alike, so it only fails the call, with [ErrInternal]. A panic in the
// host's own code may mean that this replica's state is damaged, so Run passes it on. The host's code comprises body,
// the functions of its modules, and Options.Print.
func Run(options Options, body func(t *Thread)) (used int64, err error) {
	budget := min(max(options.Fuel, 0), MaxFuel)
	t := &Thread{options: options, fuel: budget, inHost: true}

	defer func() {
		used = budget - t.fuel
		if recovered := recover(); recovered != nil {
			err = t.explain(recovered)
		}

		// Global values refer to the thread that made them, and must not keep the host's state alive.
		*t = Thread{}
	}()

	body(t)
	return used, nil
}

// has reports whether the running program's language includes what the given version has introduced.
func (t *Thread) has(since Language) bool {
	return t.options.language >= since
}

// Host returns Options.Host.
func (t *Thread) Host() any {
	return t.options.Host
}

// Call calls a function with positional arguments.
func (t *Thread) Call(function *Function, args ...Value) Value {
	t.inHost = false
	result := t.call(function, nil, slices.Clone(args), nil)
	t.inHost = true
	return result
}

// JSON returns what json.encode returns, at the same price.
func (t *Thread) JSON(v Value) string {
	t.inHost = false
	text := t.encodeJSON(v)
	t.inHost = true
	return text
}

// Pay charges for count items at the given price, neither of which may be negative. If the fuel does not cover them,
// the call ends with [ErrFuel]. Let Pay do the multiplication, which could overflow an int of 32 bits.
func (t *Thread) Pay(count, price int) {
	cost := int64(min(count, MaxFuel+1)) * int64(min(price, MaxFuel+1))
	if cost > t.fuel {
		t.fuel = 0
		panic(outOfFuel)
	}
	t.fuel -= cost
}

// boundedCount converts a count that a program chose to an int of any width. Negative counts become zero, and those
// that no call could pay for remain unaffordable.
func boundedCount(n int64) int {
	return int(min(max(n, 0), MaxFuel+1))
}

// descend begins each level of a recursive operation on values, and ascend ends it.
func (t *Thread) descend() {
	t.depth++
	if t.depth > maxDepth {
		panic(failf("a value contains itself, or is nested more than %d deep", maxDepth))
	}
}

func (t *Thread) ascend() {
	t.depth--
}
