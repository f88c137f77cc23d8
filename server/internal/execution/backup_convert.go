package execution

import (
	"fmt"
	"slices"
)

// maxNamedKeys is the number of expiring keys that an error names.
const maxNamedKeys = 3

// ConvertStore prepares the adopted state of the application kv for a cluster that runs a program. It removes the
// spaces, which no program would enforce unasked, and returns their prefixes.
func (e *Engine) ConvertStore() (removed []string, err error) {
	// A program would be called for these timers, and the keys would never expire.
	var expiring []string
	for key := range e.store.Timers() {
		expiring = append(expiring, string(key))
	}
	if slices.Sort(expiring); len(expiring) > 0 {
		return nil, fmt.Errorf("a program cannot take over keys that expire, such as locks, but the store has %d, "+
			"including %.80q: delete them, or put them again without a time to live, and take another backup",
			len(expiring), expiring[:min(len(expiring), maxNamedKeys)])
	}

	for _, space := range e.spaces() {
		removed = append(removed, space.Prefix)
	}
	if len(removed) > 0 {
		e.storeSpaces(nil, 0)
	}
	return removed, nil
}
