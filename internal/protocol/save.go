package protocol

// SaveBytes returns the number of bytes of batches after which a replica saves its state, given its
// history_bytes setting. Batches stay in memory until they are saved, so a small history calls for frequent
// saves. There is a lower limit, because each save may rewrite the whole state.
func SaveBytes(historyBytes int) int { return min(max(historyBytes/2*3, 16<<20), 96<<20) }
