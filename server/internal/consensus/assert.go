package consensus

import "fmt"

// assertf panics if ok is false. It is only for checking the replica's own state; bad input from peers is rejected
// instead. The host turns the panic into a report and stops the replica, because continuing with a state that is
// known to be wrong could fork the cluster.
func assertf(ok bool, format string, args ...any) {
	if !ok {
		panic("consensus: " + fmt.Sprintf(format, args...) + " (a bug: please report it with the log)")
	}
}
