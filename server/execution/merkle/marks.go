package merkle

// Marks are small entries that the service keeps for itself. Like a timer, a mark is stored in a different bucket from
// the one that its key hashes to, so it cannot collide with an entry of the application. Marks do not count towards
// Size or the size limit, so clients cannot use them to take room from the application. The caller must bound their
// number.

func markBucket(key []byte) int { return BucketOf(key) ^ 2 }

// IsMark reports whether the entry with the given key in bucket i is a mark.
func IsMark(i int, key []byte) bool { return i == markBucket(key) }

// HasMarks reports whether the store has any marks.
func (s *Store) HasMarks() bool { return s.markBytes > 0 }

// Mark returns the value of a mark, and reports whether the mark exists.
func (s *Store) Mark(key []byte) ([]byte, bool) { return s.get(markBucket(key), key) }

// SetMark sets a mark. It reports false and changes nothing if the mark's bucket is full.
func (s *Store) SetMark(key, value []byte) bool {
	i := markBucket(key)
	grow := EntryOverhead + len(key) + len(value) - s.markSize(i, key)
	if grow > MaxBucket-s.buckets[i].bytes() {
		return false
	}

	s.ForceMark(key, value)
	return true
}

// MarkReserve is the number of bytes by which forced marks may take a bucket beyond MaxBucket. Marks that are spread
// over all buckets would need 256 GiB of memory to use it up.
const MarkReserve = 4 << 20

// ForceMark sets a mark even if its bucket is full, which any client can arrange by choosing its keys.
func (s *Store) ForceMark(key, value []byte) {
	i := markBucket(key)
	s.markBytes += EntryOverhead + len(key) + len(value) - s.markSize(i, key)
	s.set(i, key, value)
}

// DeleteMark removes a mark, if it exists. It is not a method, because applications are given a Store's methods.
func DeleteMark(s *Store, key []byte) {
	i := markBucket(key)
	s.markBytes -= s.markSize(i, key)
	s.replace(i, key, nil, nil, 0)
}

// markSize returns the wire size of the entry for key in bucket i if it is a mark, and otherwise 0.
func (s *Store) markSize(i int, key []byte) int {
	if !IsMark(i, key) {
		return 0
	}
	c, _ := s.buckets[i].part(key)
	return c.bytesOf(c.find(key))
}
