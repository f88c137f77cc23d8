package merkle

// System entries are small entries that the service keeps for itself. The exported names call them marks, but they have
// nothing to do with a mirror's mark.
//
// Like a timer, a system entry is stored in a different bucket from the one that its key hashes to, so it cannot
// collide with an entry of the application. System entries do not count towards Size or the size limit, so clients
// cannot use them to take room from the application. The caller must bound their number.

func systemBucket(key []byte) int { return BucketOf(key) ^ 2 }

// IsMark reports whether the entry with the given key in bucket i is a system entry.
func IsMark(i int, key []byte) bool { return i == systemBucket(key) }

// HasMarks reports whether the store has any system entries.
func (s *Store) HasMarks() bool { return s.systemBytes > 0 }

// Mark returns the value of a system entry, and reports whether it exists.
func (s *Store) Mark(key []byte) ([]byte, bool) { return s.get(systemBucket(key), key) }

// SetMark sets a system entry. It reports false and changes nothing if the entry's bucket is full.
func (s *Store) SetMark(key, value []byte) bool {
	i := systemBucket(key)
	grow := EntryOverhead + len(key) + len(value) - s.systemSize(i, key)
	if grow > MaxBucket-s.buckets[i].bytes() {
		return false
	}

	s.ForceMark(key, value)
	return true
}

// MarkReserve is the number of bytes by which forced system entries may take a bucket beyond MaxBucket. Entries that
// are spread over all buckets would need 256 GiB of memory to use it up.
const MarkReserve = 4 << 20

// ForceMark sets a system entry even if its bucket is full, which any client can arrange by choosing its keys.
func (s *Store) ForceMark(key, value []byte) {
	i := systemBucket(key)
	s.systemBytes += EntryOverhead + len(key) + len(value) - s.systemSize(i, key)
	s.set(i, key, value)
}

// DeleteMark removes a system entry, if it exists. It is not a method, because applications are given a Store's
// methods.
func DeleteMark(s *Store, key []byte) {
	i := systemBucket(key)
	s.systemBytes -= s.systemSize(i, key)
	s.replace(i, key, nil, nil, 0)
}

// systemSize returns the wire size of the entry for key in bucket i if it is a system entry, and otherwise 0.
func (s *Store) systemSize(i int, key []byte) int {
	if !IsMark(i, key) {
		return 0
	}
	c, _ := s.buckets[i].part(key)
	return c.bytesOf(c.find(key))
}
