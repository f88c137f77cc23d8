package flow

// maxRemembered bounds the messages that Repeats remembers. It then forgets them all, and starts afresh.
const maxRemembered = 256

// Repeats recognises messages that it has lately seen. The zero value has seen none.
type Repeats struct {
	repeated map[string]bool // repeated says, for each message that was seen, whether it was seen again.
	bytes    int             // bytes is the total size of those that were.
}

// Add notes a message, which id identifies. If the message is new, Add returns 0. Otherwise it returns the total size
// of all messages that have been repeated, each of which counts once.
func (r *Repeats) Add(id []byte, size int) int {
	repeated, seen := r.repeated[string(id)]
	if !seen {
		if r.repeated == nil || len(r.repeated) == maxRemembered {
			*r = Repeats{repeated: map[string]bool{}}
		}
		r.repeated[string(id)] = false
		return 0
	}

	if !repeated {
		r.repeated[string(id)] = true
		r.bytes += size
	}
	return r.bytes
}
