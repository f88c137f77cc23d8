package merkle

import (
	"bytes"
	"testing"
)

func TestPrefetchChangesNothing(t *testing.T) {
	s := New(testCluster)
	keys := append([][]byte{nil, {}, []byte("absent"), bytes.Repeat([]byte("k"), 2000)}, sameBucket...)
	s.Prefetch(keys) // The store is still empty.
	for _, k := range sameBucket {
		s.Put(k, []byte(text(300)))
	}
	s.Put([]byte("gone"), nil)
	s.Delete([]byte("gone"))
	before := s.Checkpoint().Root()
	s.Prefetch(append(keys, []byte("gone"))) // The bucket of "gone" has been used, but is empty again.
	s.Prefetch(nil)
	if got := s.Checkpoint().Root(); got != before {
		t.Errorf("the root is %s after Prefetch, want %s", got, before)
	}
}
