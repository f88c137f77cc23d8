package config

// Values of LogEntries.
const (
	KeepEntries  = "keep"          // the application log keeps all its entries, whatever HistoryKeep says
	DeleteOldest = "delete_oldest" // HistoryKeep limits the entries of the application log too
)

// KeepsAllEntries reports whether HistoryKeep has no effect, because the history is the application's data. No value of
// history_keep shows that the operators accept the loss of that data, since generated files spell out the default.
func (c *Config) KeepsAllEntries() bool {
	return c.StateMachine == "log" && c.LogEntries != DeleteOldest
}

// HistoryLimit returns the number of bytes of executed batches that a replica keeps on disk, or All.
func (c *Config) HistoryLimit() int {
	if c.KeepsAllEntries() {
		return All
	}
	return c.HistoryKeep
}
