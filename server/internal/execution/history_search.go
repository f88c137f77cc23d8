package execution

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file searches the history for the writes of one key. Where a page of them ends follows from the certified
// history alone, so all replicas that hold its batches make the same page without being told.

const (
	// searchPageBytes is the size of the history at which a page ends. Together with batchOverhead, it must be the same in
	// all releases, or they would sign different pages.
	searchPageBytes = 16 << 20
	// searchStepBytes and searchStepActs bound one step, for which execution has to wait.
	searchStepBytes = 256 << 10
	searchStepActs  = 1024
)

var errNoWrites = errors.New("only the applications kv and program keep the history of a key; " +
	`"pbft dump" lists the operations of any application`)

// CheckWrites returns why the history cannot be searched for the writes of a key, or nil.
func (e *Engine) CheckWrites() error {
	first, _ := e.sourceOf(1)
	switch {
	case first == kvLog, e.recordsWrites():
		return nil
	case !e.cfg.Limits.Programs:
		return errNoWrites
	}
	return fmt.Errorf("a program's changes are recorded from rules_version %d on, but the cluster has %d: "+
		"see docs/upgrade.md", rules.ProgramWritesSince, e.cfg.RulesVersion)
}

// A WriteSearch makes one page of the writes of a key. An entry's Op holds the organisation of its client or, if it has
// no client, its cause.
type WriteSearch struct {
	feed.Page
	key  []byte
	last uint64 // last is the batch with which the page ends at the latest.
	read int    // read is the size of the batches so far.
}

// NewWriteSearch returns the search for a page that begins at from. Batch last must not precede that position, and must
// have been executed.
func NewWriteSearch(key []byte, from feed.Position, last uint64) *WriteSearch {
	return &WriteSearch{Page: feed.Page{From: from, Next: from}, key: key, last: last}
}

// Step reads a few more batches, and reports whether the page is complete. It must then not be called again.
func (s *WriteSearch) Step(e *Engine) (complete bool) {
	if !e.indexOwners() {
		return false
	}

	source, last := e.sourceOf(s.Next.Batch)
	last = min(last, s.last)
	if source != uncertified {
		pause := s.read + searchStepBytes
		for x := range e.batchesIn(s.Next.Batch, last, source == kvLog) {
			if !s.skipTo(x.Header.N) || !s.add(e, source, x) || s.read >= searchPageBytes {
				return true
			}
			if s.read >= pause {
				return s.Next.Batch > s.last
			}
		}
	}
	return !s.skipTo(last+1) || s.Next.Batch > s.last
}

// admits reports whether the page can go on with batches whose writes are known, or missing. It is either all gap or
// all entries.
func (s *WriteSearch) admits(missing bool) bool {
	if s.Next == s.From {
		s.Gap = missing
	}
	return s.Gap == missing
}

// skipTo accounts for any batches before n that have not been added. It reports false if the page cannot take them.
func (s *WriteSearch) skipTo(n uint64) bool {
	if n == s.Next.Batch {
		return true
	}
	if !s.admits(true) {
		return false
	}
	s.Next = feed.Position{Batch: n}
	return true
}

// add adds the batch at s.Next, and reports whether the page has taken all of it.
func (s *WriteSearch) add(e *Engine, source writeSource, batch *LogEntry) bool {
	stamp := e.stampOf(batch)
	if !s.Gap && s.Next != s.From && stamp.Era != s.Stamp.Era { // A page has only one era.
		return false
	}

	found, more, known := s.entriesIn(e, source, batch)
	if !known {
		return s.skipTo(batch.Header.N + 1)
	}
	if !s.admits(false) {
		return false
	}

	s.Entries = append(s.Entries, found...)
	s.Stamp = stamp
	if more {
		s.Next = found[len(found)-1].Next()
		return false
	}
	s.Next = feed.Position{Batch: batch.Header.N + 1}
	return len(found) == 0 || s.Bytes() < feed.PageBytes
}

// entriesIn returns the writes of the key in a batch, from s.From on, until they fill the page. more says whether any
// are left out for that reason, and known whether the history tells.
func (s *WriteSearch) entriesIn(e *Engine, source writeSource, batch *LogEntry) (found []feed.Entry, more, known bool) {
	s.read += batchOverhead
	if batch.null {
		return nil, false, true
	}

	// The stored changes are not counted, because only some replicas have them.
	outputs := e.outputsOf(batch)
	events, results := splitOutputs(outputs)
	s.read += int(batch.Header.Bytes) + len(events.Rest) + len(results.Rest)

	// Most batches of kv need not be parsed. The data of an expiry is its key.
	whole := !events.Failed && !results.Failed
	if source == kvLog && whole && !bytes.Contains(events.Rest, s.key) && !mayName(batch, s.key) {
		return nil, false, true
	}

	var size int
	next := feed.Position{Batch: batch.Header.N}
	known = e.visitWrites(source, batch, outputs, func(w *write) {
		at := next
		next.Index++
		if !bytes.Equal(w.Key, s.key) || at.Before(s.From) {
			return
		}

		if len(found) == 0 {
			size = s.Bytes()
		} else if more = size >= feed.PageBytes; more {
			return
		}

		// The value is copied, or the page would keep the whole batch in memory.
		entry := feed.Entry{
			Position: at, TimeUS: batch.TimeUS, Client: w.client, Number: w.number,
			Op: []byte(w.cause), Topic: string(w.Verb), Value: bytes.Clone(w.Value),
		}
		found = append(found, entry)
		size += entry.Bytes()
	})
	return found, more, known && e.addOrganisations(batch, found)
}

// mayName reports false if no request of a batch of kv names the key.
func mayName(batch *LogEntry, key []byte) bool {
	var r request.Request
	for i := range batch.batch.Groups {
		for cur := batch.batch.Groups[i].Cursor(); cur.Next(&r); {
			if kvop.MayName(r.Op, key) {
				return true
			}
		}
	}
	return false
}

// addOrganisations gives each of a batch's entries the organisation that its client had then. It reports false if it
// needs the batch's body, and the history has lost that.
func (e *Engine) addOrganisations(batch *LogEntry, entries []feed.Entry) bool {
	var signers map[numbered]publicKey
	for i := range entries {
		entry := &entries[i]
		switch name := request.NameOf(entry.Client); {
		case entry.Client == "", !e.cfg.Limits.Signed:
		case name != request.AdminClient:
			entry.Op = []byte(e.changes.owners.OfClient(name, batch.Header.N))
		default:
			// Administrators share some client ids, so only the signature says whose request it was.
			if signers == nil {
				signers = e.administratorsIn(batch)
			}
			key, ok := signers[numbered{client: entry.Client, number: entry.Number}]
			if !ok {
				return false
			}
			entry.Op = []byte(e.changes.owners.OfAdministrator(key, batch.Header.N))
		}
	}
	return true
}

type numbered struct {
	client string
	number uint64
}

// administratorsIn returns the keys that have signed the administrators' operations in a batch.
func (e *Engine) administratorsIn(batch *LogEntry) map[numbered]publicKey {
	signers := map[numbered]publicKey{}
	for item := range e.Items(batch.Header.N) {
		if client := string(item.Group.Client); item.Applied() && request.NameOf(client) == request.AdminClient {
			var key publicKey
			copy(key[:], item.Group.Signature) // It begins with the key, unless clients had none at the time.
			signers[numbered{client: client, number: item.Number}] = key
		}
	}
	return signers
}

// indexOwners adds some of the acts that have their final date to the index of the organisations. It reports whether
// the index has all of them.
func (e *Engine) indexOwners() bool {
	index := &e.changes.owners
	_, dated := e.pair(trailKey)
	for last := min(dated, index.Acts()+searchStepActs); index.Acts() < last; {
		index.Add(e.storedAct(index.Acts() + 1))
	}
	return index.Acts() >= dated
}
