package request

import "time"

// LargeResult is a context key. It tells the Go client that the result of a read may take a while to arrive,
// because of its size or because replicas pause expensive reads.
type LargeResult struct{}

// LongRead is a context key. It tells the Go client that the replicas may work on a read until the context ends.
type LongRead struct{}

// LongReadTime is how long a replica continues one read.
const LongReadTime = 30 * time.Second
