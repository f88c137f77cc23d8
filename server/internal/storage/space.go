package storage

// Space holds the free space on a data directory's file system, and the amount that must be free for new
// requests to be accepted. Both are in bytes.
type Space struct{ Free, Required uint64 }

// saveSpace is three times 96 MiB, the largest volume of requests between two saves. One share covers the requests in
// the next save. The other two cover the requests admitted before that save, which are stored both in the log and in
// the save.
const saveSpace = 3 * 96 << 20

// Space returns the free and the required space, given the total size in bytes of the application's keys,
// values and effects.
func (s *Storage) Space(application int) (Space, error) {
	free, total, err := s.State.FreeSpace()
	required := requiredSpace(total, uint64(application), uint64(s.logOptions().SegmentBytes))
	return Space{Free: free, Required: required}, err
}

// requiredSpace returns how many bytes a replica may still write after it has started to refuse requests: the
// requests that it has already admitted, four log segments, and a rewrite of the whole state. The first two are
// capped at a quarter of the file system, since a small file system implies a small load.
func requiredSpace(total, application, segment uint64) uint64 {
	return application + min(saveSpace+4*segment, total/4)
}
