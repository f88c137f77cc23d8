package program

// These amounts of fuel bound both time and memory. A unit buys about a nanosecond, or a byte.
const (
	// CallFuel is for an operation, a read, a timer or the top level, whatever else is in the batch. Together with
	// max_batch, it also bounds a batch.
	CallFuel = 4_000_000

	upgradeFuel = 32 * CallFuel

	// timerFuelPerOp is what each operation adds to the budget of its batch's timers, so that they keep up with a load in
	// which every operation sets one.
	timerFuelPerOp = CallFuel / 16
)

// These are the prices of the module's functions in every language. A tariff holds the others.
const (
	basePrice   = 100
	readPrice   = 1000
	writePrice  = 5000
	keyPrice    = 30_000 // This is for checking a public key.
	verifyPrice = 120_000
)

// These prices are for one byte.
const (
	copyPrice  = 1
	hashPrice  = 4
	sortPrice  = 10 // This is for the index of the timers.
	parsePrice = 16
	keptPrice  = 32 // This is for whatever outlives the call: entries, timers, events and results.
)

// These sizes are in bytes.
const (
	maxKey = 1024
	// maxValue keeps a migration, which has more fuel, from storing an entry that no operation could afford to change.
	maxValue = 100 << 10
)

const (
	// retryUS is the time after which a timer that has failed is tried again.
	retryUS = 60_000_000
	// year2000US separates times from durations, and from times in seconds or milliseconds.
	year2000US = 946_684_800_000_000
	// minTimeUS is the beginning of the year 1.
	minTimeUS = -62_135_596_800_000_000
	// maxTimeUS is the end of the year 9999, after which RFC 3339 has no dates.
	maxTimeUS = 253_402_300_799_999_999
)
