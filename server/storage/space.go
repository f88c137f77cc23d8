package storage

// Space is the free space on the file system of a data directory, and how much of it must be
// there before new requests are accepted.
type Space struct{ Free, Required uint64 }

// saveSpace is three times the requests of a save, 96 MiB: for those of the next save, and for
// those admitted before it, in the log and in that save.
const saveSpace = 3 * 96 << 20

// Space returns the free and the required space, if the application's keys, values and effects
// have this many bytes.
func (s *Storage) Space(application int) (Space, error) {
	free, total, err := s.State.FreeSpace()
	return Space{Free: free, Required: requiredSpace(total, uint64(application), uint64(s.logOptions().SegmentBytes))}, err
}

// requiredSpace is what a replica may still write after it refused the first request: the
// requests that it admitted, four segments of the log, and the state, which is rewritten. On a
// small file system the first two are at most a quarter of it, since its load is small too.
func requiredSpace(total, application, segment uint64) uint64 {
	return application + min(saveSpace+4*segment, total/4)
}
