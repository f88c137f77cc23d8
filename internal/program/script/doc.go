// Package script runs a subset of Starlark in bounded time and memory.
//
// A host describes its functions with [NewModule], checks a source with [Compile], and runs its top level with
// [Code.Load]. It then makes each call inside [Program.Run].
//
// The module go.starlark.net only parses the source and resolves its names. Every value, price and error text is
// defined here. They are replicated behaviour, so read docs/internals/programs.md before you change any of them. The
// code follows one rule: pay before you loop or allocate.
//
// # Why not an existing interpreter
//
// That of starlark-go hides much work, such as colliding keys, sorting and nested JSON, and its JSON depends on Go's
// version. Canonical's fork counted different steps and memory from run to run. QuickJS was several times slower in
// wazero, and translated to Go it would add much generated code. Uploaded WebAssembly can take seconds and nearly a
// gigabyte to compile, and approvers could not read it.
//
// # Files
//
// The interface for hosts:
//
//   - program.go: compiling and loading
//   - thread.go: one call and its fuel
//   - errors.go: how a call fails
//   - module.go: functions that are written in Go, and their arguments
//
// From the source to Go closures:
//
//   - parse.go: the parser, and the checks around it
//   - indentation.go: refusing a source whose blocks may not be what they seem
//   - problems.go: how a source is refused
//   - advice.go: what to write instead
//   - habits.go: finding Python in a source that does not parse
//   - mistakes.go: refusing valid Starlark that cannot be what its author means
//   - compile_stmt.go, compile_expr.go, compile_name.go and compile_call.go: the compiler
//
// Values and operators:
//
//   - value.go: types, truth and ownership
//   - int.go, decimal.go, list.go, dict.go, range.go and function.go: one type each
//   - string.go, string_split.go and string_case.go: the methods of strings
//   - unicode.go and unicode_tables.go: letters, digits and cases
//   - signature.go: matching arguments to parameters
//   - operator.go, compare.go, index.go and iterate.go: operations on several types
//
// The library:
//
//   - builtins.go and sort.go: the built-in functions
//   - text.go and format.go: str, repr, the operator % and the method format
//   - encoding.go, json_encode.go and json_decode.go: the modules hex, base64 and json
package script
