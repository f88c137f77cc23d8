package protocol

// NearlyFull reports whether operators should be warned about a limit, where 0 means no limit. The mark of 4/5 lies
// between the 3/4 of the state that the application etcd fills with history, and the 7/8 at which it refuses writes.
func NearlyFull[N int | uint64](used, limit N) bool { return limit > 0 && used >= limit-limit/5 }

// MaxListedQuotas is the number of nearly full quotas of client ids that a status lists.
const MaxListedQuotas = 16
