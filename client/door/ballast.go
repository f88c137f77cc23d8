package door

const ballastBytes = 32 << 20

// NewBallast returns an allocation that a proxy keeps alive, but never touches. Its only purpose is to make the garbage
// collector run less often. A proxy's own heap is so small that it would be collected many times a second, and each
// collection shrinks the stacks of the goroutines that serve its callers, which must then grow again. A higher GOGC
// would help too, but it would multiply the memory that a large response needs.
func NewBallast() []byte { return make([]byte, ballastBytes) }
