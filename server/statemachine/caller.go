package statemachine

import "strings"

// Caller returns the name of the client that submitted the operation, which is its client id up to the first slash.
// The caller of "north/payments" is "north".
//
// In a cluster whose clients sign their requests, this is the name under which the client's key was granted its
// rights, and nobody else can use it. In any other cluster, clients choose their ids freely, so it proves nothing.
func (op Op) Caller() string {
	name, _, _ := strings.Cut(op.Client, "/")
	return name
}

// CallerView is implemented by views that know which client is reading. Applications call [CallerOf].
type CallerView interface {
	// Caller returns the name of the client that is reading.
	Caller() string
}

// CallerOf returns the name of the client for which a read is evaluated, given the view that the replica has passed
// to the application. It is the name that [Op.Caller] would return if the read were ordered, and is as trustworthy.
//
// A replica does not always know who is reading. For example, if another replica forwards a read, it does not trust
// that replica's word. CallerOf then returns "", and the replica discards the result and has the read ordered
// instead. Reads that never call CallerOf are not affected.
//
// In Apply and Restored, CallerOf returns "". Apply must use Op.Caller, since each operation has its own caller.
func CallerOf(st View) string {
	if v, ok := find[CallerView](st); ok {
		return v.Caller()
	}
	return ""
}

// WithCaller returns a view for which CallerOf reports the given name. It is meant for the tests of an application.
func WithCaller(st View, name string) View { return callerView{View: st, name: name} }

type callerView struct {
	View
	name string
}

func (v callerView) Caller() string { return v.name }
func (v callerView) unwrap() View   { return v.View }
