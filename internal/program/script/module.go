package script

import "fmt"

// A Module is a named set of functions, such as json. It is not a value: a program can only name its members.
type Module struct {
	name    string
	members map[string]*Function
}

// A Body implements a function in Go. It must pay for its work before doing it, and returns [None] if it has no result.
type Body func(t *Thread, args Args) Value

// Functions maps signatures to their implementations.
//
// A signature looks like "scan(prefix, limit?, after?)", where a question mark makes a parameter optional. Arguments
// may be positional or named. As in Python, those before a "/" must be positional, and those after a "*" must be named.
type Functions map[string]Body

// NewModule returns a module of the host's functions. Any number of programs may share it.
func NewModule(name string, functions Functions) *Module {
	module := newModule(name, functions)
	for _, member := range module.members {
		member.fromHost = true
	}
	return module
}

func newModule(name string, functions Functions) *Module {
	members := declare(functions)
	for _, member := range members {
		member.name = name + "." + member.name
	}
	return &Module{name: name, members: members}
}

// declare returns the functions by name.
func declare(functions Functions) map[string]*Function {
	byName := make(map[string]*Function, len(functions))
	for text, body := range functions {
		function := &Function{signature: parseSignature(text), native: body}
		byName[function.name] = function
	}
	return byName
}

// Args holds the arguments of a [Body], which are numbered from 0 in the order of its parameters. A method that finds
// the wrong type ends the call with an error that names the function and the parameter.
type Args struct {
	signature *signature
	receiver  Value
	values    []Value
}

// Value returns an argument of any type, or nil if it was left out.
func (a Args) Value(i int) Value {
	return a.values[i]
}

// Given reports whether an optional argument is present and is not None.
func (a Args) Given(i int) bool {
	return a.present(i) && a.values[i] != None
}

// String returns an argument that must be a string.
func (a Args) String(i int) string {
	return argument[string](a, i, "a string")
}

// Int returns an argument that must be an integer.
func (a Args) Int(i int) int64 {
	return argument[int64](a, i, "an int")
}

// Bool returns an argument that must be True or False.
func (a Args) Bool(i int) bool {
	return argument[bool](a, i, "True or False")
}

func argument[T any](a Args, i int, want string) T {
	v, ok := a.values[i].(T)
	if !ok {
		panic(a.failf("%s must be %s, not %s", a.signature.params[i].name, want, aType(a.values[i])))
	}
	return v
}

func (a Args) present(i int) bool {
	return a.values[i] != nil
}

func (a Args) valueOr(i int, otherwise Value) Value {
	if !a.present(i) {
		return otherwise
	}
	return a.values[i]
}

func (a Args) intOr(i int, otherwise int64) int64 {
	if !a.present(i) {
		return otherwise
	}
	return a.Int(i)
}

func (a Args) stringOr(i int, otherwise string) string {
	if !a.present(i) {
		return otherwise
	}
	return a.String(i)
}

// defaultOrFail answers malformed input with argument i, or fails if the program has left that out.
func (a Args) defaultOrFail(i int, input, complaint string) Value {
	if !a.present(i) {
		panic(a.failf("%s %s", Quote(input), complaint))
	}
	return a.values[i]
}

// surplus returns what a parameter such as *args has collected.
func (a Args) surplus() tuple {
	return a.values[len(a.signature.params)].(tuple)
}

// surplusNamed returns what a parameter such as **kwargs has collected.
func (a Args) surplusNamed() *dict {
	return a.values[len(a.values)-1].(*dict)
}

// text, list and dict return the receiver of a method.
func (a Args) text() string { return a.receiver.(string) }
func (a Args) list() *list  { return a.receiver.(*list) }
func (a Args) dict() *dict  { return a.receiver.(*dict) }

// failf returns a failure that names the function.
func (a Args) failf(format string, args ...any) *failure {
	return failf("%s: %s", a.signature.name, fmt.Sprintf(format, args...))
}
