package script

import (
	"slices"

	"go.starlark.net/resolve"
)

// A Function is a value that can be called. It never changes once it has been created.
type Function struct {
	*signature

	// A function that is written in Go has these fields.
	native   Body
	fromHost bool
	receiver Value // receiver is set if a method is used as a value, as in key=prices.get.

	// A def or a lambda has these instead.
	definition *definition
	defaults   []Value // defaults has an element for each parameter, which is nil if the argument is required.
	outer      *frame  // outer is the frame that created the function.
}

// A definition is the compiled form of a def or lambda.
type definition struct {
	line     int32
	body     stmt
	captured []*resolve.Binding // captured says where the outer frame keeps each free variable.
}

// Accepts reports whether the function can be called with that many positional arguments.
func (f *Function) Accepts(count int) bool {
	if count > f.positional && !f.hasArgs {
		return false
	}

	omitted := f.params[min(count, f.positional):]
	return !slices.ContainsFunc(omitted, func(p parameter) bool { return !p.optional })
}

// Line returns the line on which the function is defined, or 0 if it is built in.
func (f *Function) Line() int {
	if f.definition == nil {
		return 0
	}
	return int(f.definition.line)
}

// call calls a function, or a method if there is a receiver. It takes ownership of args.
func (t *Thread) call(function *Function, receiver Value, args []Value, named []namedArg) Value {
	slots := t.bind(function.signature, args, named)

	if function.native != nil {
		if receiver == nil {
			receiver = function.receiver
		}
		t.inHost = function.fromHost
		result := function.native(t, Args{signature: function.signature, receiver: receiver, values: slots})
		t.inHost = false
		return result
	}

	for i, value := range function.defaults {
		if slots[i] == nil {
			slots[i] = value
		}
	}
	f := &frame{Thread: t, function: function, locals: slots, globals: function.outer.globals}
	return f.run(function.definition.body)
}

// A frame holds the variables of one activation of a function, or of the top level.
//
// Closures keep it alive, and may read it in later calls. Starlark cannot assign to an outer variable, so a frame never
// changes after its function has returned.
type frame struct {
	*Thread
	function *Function // function is nil at the top level.
	caller   *frame
	line     int32

	locals  []Value
	globals []Value

	result    Value // result is the operand of the return statement.
	collected Value // collected is the list or dict that the innermost comprehension is building.
}

// run runs the body of a function, and returns its result.
func (f *frame) run(body stmt) Value {
	f.Pay(2, stepPrice)
	if f.calls == maxDepth {
		panic(failf("calls are nested more than %d deep; use a loop instead of recursion", maxDepth))
	}

	f.caller = f.active
	f.active = f
	f.calls++

	f.result = None
	body(f)

	f.calls--
	f.active = f.caller
	return f.result
}

// free returns the value of a variable that belongs to an enclosing function.
func (f *frame) free(binding *resolve.Binding) Value {
	holder := f
	for binding.Scope == resolve.Free {
		f.Pay(1, scanPrice)
		binding = holder.function.definition.captured[binding.Index]
		holder = holder.function.outer
	}
	return holder.locals[binding.Index]
}
