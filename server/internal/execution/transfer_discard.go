package execution

// A fetcher holds an engine's state transfer in progress, and the data that outlives any single transfer.
type fetcher struct {
	// discardedTo is 0 unless the state is known to be wrong. It is then the lowest sequence number of a state that may
	// replace it.
	discardedTo  uint64
	transfer     *transfer // the state transfer in progress, or nil
	fetched      *staged   // pieces fetched before a restart, kept for the next transfer, or nil
	received     uint64    // the total number of bytes received by state transfers
	sourceErrors []error   // what was wrong with the sources' answers since the last call to SourceErrors
}

// Discard declares that the engine's state is wrong. The next transfer replaces it with a state at or above floor,
// even if the engine has executed beyond that, and nothing may be executed until then. floor must not be below the
// engine's last checkpoint. The parts of the state that are correct are not fetched again. A floor of 0 withdraws
// the declaration.
func (e *Engine) Discard(floor uint64) { e.discardedTo = floor }

// reached returns the batch that a fetched state must be newer than to be of use. Normally that is the last batch
// executed, but after Discard it is the batch just below the floor.
func (e *Engine) reached() uint64 {
	if e.discardedTo > 0 {
		return e.discardedTo - 1
	}
	return e.lastN
}

// Discarded reports whether the state has been declared wrong and has not been replaced yet.
func (e *Engine) Discarded() bool { return e.discardedTo > 0 }
