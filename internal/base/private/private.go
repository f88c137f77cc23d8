// Package private lets this module reach a part of a public type that other modules cannot.
//
// Whatever an importable package exports has to stay for ever. If only this module needs something of such a type, the
// type therefore embeds a [Part], under an alias that gives the field an unexported name:
//
//	type clientPart = private.Part[privateapi.Client]
//
//	type Client struct {
//		clientPart
//	}
//
// The type's constructor calls private.Set, and any package of the module can then call private.Of(client). A type has
// at most one part, so a part that serves several purposes is a struct or an interface.
package private

// A Part holds the private part of a public type. The type that embeds it gains only an unexported method.
type Part[T any] struct{ value T }

func (p *Part[T]) part() *T { return &p.value }

// An Embedder is a pointer to a struct that embeds a Part.
type Embedder[T any] interface{ part() *T }

// Of returns the private part of e, which is the zero value until it has been set.
func Of[T any](e Embedder[T]) T { return *e.part() }

// Set sets the private part of e. It must not run concurrently with any other call for e.
func Set[T any](e Embedder[T], value T) { *e.part() = value }
