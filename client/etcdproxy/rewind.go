package etcdproxy

// A seal that loses batches takes the store back to an earlier revision, and later writes use the lost revisions again.
// A watch would silently skip those, and its caller may have cached keys that no longer exist. The proxy therefore ends
// all watches as if their revisions had been compacted, after which etcd's clients read the keys again.

// rewind handles a store that is at the given revision, although this proxy had reported a later one before it asked.
func (f *feed) rewind(revision, reported int64) {
	f.mu.Lock()
	defer f.mu.Unlock()

	// Several calls may notice the same loss, and the watches that were created after the first one are sound.
	if f.store.reported.Load() < reported {
		return
	}
	f.store.log.Warn("the cluster has lost revisions, so all watches end (see docs/etcd.md#restore-a-backup)",
		"revision", revision, "reported", reported)

	for s := range f.open {
		s.progressWanted = 0
		for _, w := range s.watches {
			s.cancelCompacted(w, revision)
		}
	}

	clear(f.asking)
	f.next = 0
	f.store.reported.Store(revision)
	f.store.compactions.Add(1) // New watches must not share a status from before the loss.
}
