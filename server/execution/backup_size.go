package execution

// SavedHistoryBytes returns the size of the history on disk, as it counts towards HistoryKeep. The engine must have a
// disk.
func (e *Engine) SavedHistoryBytes() (bytes int64) {
	for _, h := range e.saver.disk.history {
		bytes += h.bytes
	}
	return bytes
}
