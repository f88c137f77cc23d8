package script

import "slices"

// A Language is a version of the language. Each is frozen once it has been released.
type Language = uint64

// These are the versions in which the evaluator has changed.
const (
	decimalsSince    Language = 1 // JSON may hold any number.
	lineEndsSince    Language = 1 // The method splitlines knows carriage returns.
	indentationSince Language = 1 // Ambiguous indentation does not compile.
)

// Code is a source that has been compiled, but whose top level has not run.
type Code struct {
	body     stmt
	locals   int      // locals counts the variables of the top level's comprehensions.
	globals  []string // globals holds the name of each global variable.
	language Language
}

// Compile checks and compiles a source, which may use the given modules as well as the built-in ones.
//
// An error has the type [Problems]. Whether a source compiles is frozen, but the problems are advice for its author
// and may change, so they must not reach a result or the state.
func Compile(source string, language Language, modules ...*Module) (*Code, error) {
	c := &compiler{modules: map[string]*Module{}}
	for _, module := range slices.Concat(builtinModules, modules) {
		c.modules[module.name] = module
	}

	var code *Code
	c.try(1, func(*Thread) {
		file := c.parse(source)
		if file == nil {
			return
		}

		if language >= indentationSince {
			c.checkIndentation(source, file)
		}
		code = c.file(file)
		code.language = language
	})
	if len(c.problems) > 0 {
		return nil, c.problems.sorted()
	}
	return code, nil
}

// A Program holds the global values that a top level has left. No call can change them, so any number of calls may use
// a program at once.
type Program struct {
	globals  map[string]Value
	language Language
}

// Run is like the function [Run], but uses the language for which the program was compiled.
func (p *Program) Run(options Options, body func(t *Thread)) (used int64, err error) {
	options.language = p.language
	return Run(options, body)
}

// Load runs the top level. It reports the fuel and any error as [Run] does.
func (c *Code) Load(options Options) (program *Program, used int64, err error) {
	globals := make([]Value, len(c.globals))
	program = &Program{globals: make(map[string]Value, len(globals)), language: c.language}
	used, err = program.Run(options, func(t *Thread) {
		t.inHost = false
		top := &frame{Thread: t, locals: make([]Value, c.locals), globals: globals}
		top.run(c.body)
	})
	if err != nil {
		return nil, used, err
	}

	for i, name := range c.globals {
		program.globals[name] = globals[i]
	}
	return program, used, nil
}

// Global returns the value of a global variable, or nil if there is none.
func (p *Program) Global(name string) Value {
	return p.globals[name]
}

// Function returns the function with the given name. It returns nil if the name is undefined or is not a function.
func (p *Program) Function(name string) *Function {
	function, _ := p.globals[name].(*Function)
	return function
}
