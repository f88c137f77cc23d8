package protocol

// SaveBytes returns after how many bytes of batches a replica saves its state, given its history_bytes.
// Batches stay in memory until they are saved, so a small history needs frequent saves. There is a floor,
// since each save may rewrite the whole state.
func SaveBytes(historyBytes int) int { return min(max(historyBytes/2*3, 16<<20), 96<<20) }
