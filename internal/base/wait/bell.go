package wait

// A Bell wakes up a goroutine that has work to look for. The goroutine receives from the Bell as from any channel.
// Rings that it has not heard yet count as one, so it must do all the waiting work each time that it wakes.
type Bell chan struct{}

// NewBell returns a Bell that has not been rung.
func NewBell() Bell { return make(Bell, 1) }

// Ring rings the bell. It never blocks.
func (b Bell) Ring() {
	select {
	case b <- struct{}{}:
	default:
	}
}
