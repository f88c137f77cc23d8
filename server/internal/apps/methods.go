package apps

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/server/statemachine"
)

// optional has all the methods that a replica looks for in an application.
type optional interface {
	statemachine.StrictReader
	statemachine.PastReader
	statemachine.Restorer
	statemachine.Versioned
	statemachine.Ordered
}

// CheckMethods returns an error if app seems meant to implement an optional interface, but does not. A replica would
// never call such a method, and an application that misses Restored gives wrong answers after a restart.
func CheckMethods(app statemachine.StateMachine) error {
	if app == nil {
		return nil
	}
	value := reflect.ValueOf(app)
	for want := range reflect.TypeFor[optional]().Methods() {
		method := value.MethodByName(want.Name)
		onPointer := false
		if !method.IsValid() {
			method = reflect.New(value.Type()).MethodByName(want.Name)
			onPointer = true
		}
		switch {
		case !method.IsValid() || unrelated(want.Name, method.Type()):
		case method.Type() != want.Type:
			return fmt.Errorf("the application %T has a method %s of type %v, but a replica needs %v: "+
				"correct it, or rename it if it serves another purpose (docs/application.md#optional-methods)",
				app, want.Name, signature(method.Type()), signature(want.Type))
		case onPointer:
			return fmt.Errorf("the application %T is passed as a value, but its method %s, of type %v, "+
				"has a pointer receiver, so a replica cannot call it: pass a *%[1]T", app, want.Name, signature(want.Type))
		}
	}
	return nil
}

// signature spells the type of a function as programmers write it.
func signature(f reflect.Type) string { return strings.ReplaceAll(f.String(), "[]uint8", "[]byte") }

// unrelated reports whether a method merely shares its name with an optional one. Many types have a Read or a ReadAt,
// such as files. One that answers operations takes the state, or at least takes and returns bytes.
func unrelated(name string, f reflect.Type) bool {
	ins := slices.Collect(f.Ins())
	outs := slices.Collect(f.Outs())
	bytes := reflect.TypeFor[[]byte]()
	isState := func(t reflect.Type) bool { return t.Implements(reflect.TypeFor[statemachine.View]()) }
	answers := slices.ContainsFunc(ins, isState) || (slices.Contains(ins, bytes) && slices.Contains(outs, bytes))
	return (name == "Read" || name == "ReadAt") && !answers
}
