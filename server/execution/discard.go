package execution

// Discard declares the engine's state wrong. The next transfer replaces it with a state at floor or
// above, even if the engine has executed further, and nothing may be executed before that. floor
// must not be below the engine's last checkpoint. The parts of the state that are right are not
// fetched again. A floor of 0 takes the declaration back.
func (e *Engine) Discard(floor uint64) { e.discardedTo = floor }

// reached returns the last batch for which the engine has a state that it may continue from.
func (e *Engine) reached() uint64 {
	if e.discardedTo > 0 {
		return e.discardedTo - 1
	}
	return e.lastN
}

// Discarded reports whether the state is wrong, and has not been replaced yet.
func (e *Engine) Discarded() bool { return e.discardedTo > 0 }
