package statemachine

// StrictReader is implemented by a [Reader] whose Read answers every operation that changes nothing. An operation that
// a client sends as a read then never reaches Apply. If it has to be ordered, the replica calls Read at the end of its
// batch, where [TimeOf] gives it the time, and refuses the operation if Read reports false.
//
// The outcome of that call is replicated state, so Read must be as deterministic as Apply. It needs version 7 of the
// rules. With any other application, clients submit such a read as an ordinary operation, which may write.
type StrictReader interface {
	Reader
	// StrictReadsSince returns the first version of the application in which this holds; see [Versioned]. It must be
	// constant. It may be 0, unless a cluster has run the application without this method under version 7 of the rules.
	StrictReadsSince() uint64
}

// TimeOf returns the agreed time, in microseconds since the Unix epoch, given the view that the replica has passed to
// Read. It reports false unless the read has been ordered and the application is a [StrictReader]. A Read that needs
// the time then reports false too, which has it ordered. Apply must use Batch.TimeUS instead.
func TimeOf(st View) (timeUS int64, ok bool) {
	v, ok := find[timeView](st)
	return v.timeUS, ok
}

// WithTime returns a view for which TimeOf reports the given time. It is meant for the tests of an application.
func WithTime(st View, timeUS int64) View { return timeView{View: st, timeUS: timeUS} }

type timeView struct {
	View
	timeUS int64
}

func (v timeView) unwrap() View { return v.View }
