package flow

// enoughPunctual is how many consecutive answers must be in time to show that a limit can be met.
const enoughPunctual = 32

// Failures counts the consecutive parties that have missed a time limit. If there are many, the limit is to blame.
type Failures struct {
	Count    int
	at       uint64 // at is the tick at which Count last changed.
	punctual int    // punctual is the number of consecutive answers that were in time.
}

// Add counts a party that has failed, up to the given number.
func (f *Failures) Add(now uint64, most int) { *f = Failures{Count: min(f.Count+1, most), at: now} }

// Answer records whether an answer was in time. It forgets all failures once the limit has been shown to be feasible,
// and otherwise one in each interval.
func (f *Failures) Answer(now, interval uint64, inTime bool) {
	f.punctual++
	if !inTime {
		f.punctual = 0
	}

	switch {
	case f.punctual >= enoughPunctual:
		f.Count = 0
	case f.Count > 0 && now-f.at >= interval:
		f.Count--
		f.at = now
	}
}

// NextParty returns the count for another party, which gets no credit for the punctuality of the previous one.
func (f *Failures) NextParty() Failures { return Failures{Count: f.Count, at: f.at} }
