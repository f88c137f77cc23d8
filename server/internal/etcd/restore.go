package etcd

import (
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/server/statemachine"
)

var errForeignState = errors.New("the state was not written by the etcd application; " +
	"state_machine cannot be changed in a cluster that has data")

// Restored implements statemachine.Restorer. It rebuilds the caches, which takes time in proportion to the number of
// records.
func (a *App) Restored(n uint64, st statemachine.State) error {
	*a = emptyApp()

	saved, hasMeta := st.Get(metaKey)
	if hasMeta {
		m, err := parseMeta(saved)
		if err != nil {
			return err
		}
		a.meta = m
	}

	// The scan is in the order of the keys, so it yields the leases first, and then the records from old to new.
	for key, value := range statemachine.Scan(st, nil) {
		if !hasMeta {
			return errForeignState
		}
		if !a.restoreEntry(st, key, value) {
			return fmt.Errorf("the entry %.40q is not valid in the state of the etcd application", key)
		}
	}

	a.loadSpaces(st)
	a.past.add(n, a.snapshot(st))
	return nil
}

// restoreEntry adds one entry of the state to the caches, and reports whether it is valid.
func (a *App) restoreEntry(st statemachine.View, key, value []byte) bool {
	switch {
	case len(key) == len(recordKey{}) && key[0] == recordPrefix:
		at := (*recordKey)(key).position()
		r, ok := parseRecord(value, at.Revision)
		if !ok {
			return false
		}
		if r.kind == gapRecord {
			return true
		}

		// The spaces are loaded only after the scan, and their usage is measured then.
		return a.indexChange(&change{record: r, space: outsideSpaces}, at, st)
	case len(key) > 0 && key[0] == leasePrefix:
		l, ok := parseLease(key, value)
		if ok {
			a.leases.add(l)
		}
		return ok
	}
	return string(key) == string(metaKey)
}
