package message

// MaxPadding is the largest number of bytes in Pace.Padding.
const MaxPadding = 256 << 10

// Pace carries accusations, and what the backups measure among themselves (flow-control.md 8.2).
type Pace struct {
	View uint64 // View is the view that the sender is in or has asked for.
	Slow bool   // Slow reports that the sender wants the primary of View replaced.
	// Reach is how long the sender would let a primary take if it were as far away as the other backups, in 64ths of a
	// tick. It is 0 if the sender has not measured the distance to them.
	Reach uint64

	Ask   uint64 // Ask is a nonce that the receiver should return at once with the padding, or 0.
	Trial uint32 // Trial is the number of bytes of Padding that the answer should have.

	Echo    uint64 // Echo is the nonce that this message answers, or 0.
	Padding []byte

	Sending uint32 // Sending is the size in bytes of a large proposal that the primary has begun to send, or 0.
}

func (*Pace) message() {}
