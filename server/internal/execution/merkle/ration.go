package merkle

import "bytes"

// BucketOf has no secret, so a client can aim its keys at the bucket of somebody else's key. The upper part of each
// bucket is therefore rationed. These numbers are part of version 3 of the rules.
const (
	rationedFrom         = 32 << 20 // the size from which a bucket is rationed
	rationedFromNoSpaces = 60 << 20 // the same for a store without spaces
	ration               = 64 << 10 // what one space may always hold in the bucket; all spaces add at most 16 MiB

	// A space may hold a quarter of what remains free below this size, if that is more than its ration.
	sharedUpTo, sharedUpToNoSpaces = 47 << 20, 63 << 20
)

// SetRationing says whether the buckets of s are rationed, as they are in a new store.
func SetRationing(s *Store, on bool) { s.unrationed = !on }

// exceedsRation reports whether an entry of the given wire size would take too much of bucket i. Outside the spaces,
// keys share a ration if they are equal up to the first slash.
func (s *Store) exceedsRation(i int, key []byte, size int) bool {
	bucket := &s.buckets[i]
	spaces := s.spaces.list
	if bucket.bytes()+size <= rationedFrom || s.unrationed {
		return false
	}

	c, _ := bucket.part(key)
	grow := size - c.bytesOf(c.find(key))
	switch after := bucket.bytes() + grow; {
	case grow <= 0, after <= rationedFrom:
		return false
	case len(spaces) == 0 && (after <= rationedFromNoSpaces || size > rationedFrom):
		// Without spaces, rationing begins later, and a single huge value may fill a bucket.
		return false
	case len(spaces) > 0 && after > MaxBucket-ration:
		// The last of the room is kept for timers, because one timer of the application may work for all spaces.
		return !IsTimer(i, key)
	}

	// Find the prefix whose keys share a ration with this one. A key that has neither a space nor a slash has a ration
	// to itself.
	prefix := throughSlash(key)
	if space := spaces.Find(key); space >= 0 {
		prefix = []byte(spaces[space].Prefix)
	} else if len(prefix) == 0 {
		return size > ration
	}

	top := sharedUpTo
	if len(spaces) == 0 {
		top = sharedUpToNoSpaces
	}
	allowed := max(ration, (top-bucket.bytes()-grow)/4)
	return s.shareBytes(i, prefix)+grow > allowed
}

// throughSlash returns key up to and including its first slash. The result is empty if there is none.
func throughSlash(key []byte) []byte { return key[:bytes.IndexByte(key, '/')+1] }

// A share identifies the entries of one bucket that have a ration in common.
type share struct {
	bucket int
	prefix string
}

// minCachedShare is the wire size from which the size of a share is cached. Smaller shares are quick to scan, and
// could be so numerous that the cache would outgrow the bucket. The value affects no result.
const minCachedShare = 1 << 10

// shareBytes returns the wire size of the entries in bucket i whose keys begin with prefix, apart from system entries.
// The prefix must be that of a space, or end with its only slash.
//
// A share can have hundreds of thousands of entries. If each write scanned them, one batch could take many minutes.
func (s *Store) shareBytes(i int, prefix []byte) int {
	id := share{bucket: i, prefix: string(prefix)}
	if held, ok := s.spaces.shares[id]; ok {
		return held
	}

	// The bucket is sorted, so the keys with the prefix are adjacent, and the scan can stop at the first other key.
	held := 0
	s.buckets[i].eachFrom(prefix, func(key []byte, size int) bool {
		within := bytes.HasPrefix(key, prefix)
		if within && !IsMark(i, key) {
			held += size
		}
		return within
	})

	s.spaces.cacheShare(id, held)
	return held
}

// cacheShare records the size of a share, or forgets the share if it is small.
func (x *spaceIndex) cacheShare(id share, held int) {
	if held < minCachedShare {
		delete(x.shares, id)
		return
	}

	if x.shares == nil {
		x.shares = make(map[share]int)
	}
	x.shares[id] = held
}

// countShares updates the cached shares when the entry for key in bucket i grows by the given number of bytes.
func (x *spaceIndex) countShares(i int, key []byte, grow int) {
	if len(x.shares) == 0 || IsMark(i, key) {
		return
	}

	// Spaces never overlap, so a key is in at most two shares. For example, a key in the space a/b/ counts towards
	// that space's share, and towards the share a/, which limits the keys under a/ that belong to no space.
	first := string(throughSlash(key))
	x.growShare(share{bucket: i, prefix: first}, grow)

	if space := x.list.Find(key); space >= 0 && x.list[space].Prefix != first {
		x.growShare(share{bucket: i, prefix: x.list[space].Prefix}, grow)
	}
}

func (x *spaceIndex) growShare(id share, grow int) {
	if held, ok := x.shares[id]; ok {
		x.cacheShare(id, held+grow)
	}
}
