package private

import "context"

// A Hint tells the client what to expect of a read, and thus how long to wait before it regards a replica as late.
type Hint uint8

const (
	// Ordinary is for a read that the replicas answer at once.
	Ordinary Hint = iota

	// LargeResult is for a read whose result may take a while to arrive, because of its size or because replicas pause
	// expensive reads.
	LargeResult

	// LongRead is for a read on which the replicas may work until the context ends.
	LongRead
)

// A Reader is the private part of a pbftclient.Session. Its methods are like the session's own, but take a hint.
type Reader interface {
	Read(ctx context.Context, op []byte, hint Hint) (Result, error)
	ReadAt(ctx context.Context, n uint64, op []byte, hint Hint) (Result, error)
	TryRead(ctx context.Context, op []byte, hint Hint) (r Result, ok bool, err error)
}

// A Result holds the fields of a pbftclient.Result that matter for a read.
type Result struct {
	Value []byte
	Gone  bool
}
