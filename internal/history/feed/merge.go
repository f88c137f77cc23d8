package feed

import (
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A Merger combines the pages of individual replicas into pages that can be trusted. It holds at most one page for each
// replica, and decides one position at a time:
//
//   - It accepts an entry if f+1 voters report it, and skips positions that f+1 voters report to be empty. One of them
//     is correct, so a faulty replica can neither add nor drop an entry. Nor can it delay an entry, because the correct
//     replicas suffice as long as they have their history.
//   - Otherwise it waits until a quorum has reported on the position. A quorum includes f+1 correct replicas, so
//     if it does not confirm anything, at least one correct replica has lost the entry or its result.
//   - It then waits for the remaining voters if their reports could still confirm the entry, unless the caller has
//     excused them. Failing that, it passes the entry on without its result, or reports a gap.
//
// A Merger reads no clock, and is not safe for concurrent use.
type Merger struct {
	voters  quorum.Voters
	at      Position // at is the first position that has not been decided.
	pages   [protocol.MaxReplicas]Page
	heard   quorum.Set // heard holds the voters whose pages cover at.
	excused quorum.Set // excused holds the voters that are not waited for.

	outvoted quorum.Set // outvoted holds the voters that contradict the last result of Next.
}

// NewMerger returns a merger that starts at the given position.
func NewMerger(voters quorum.Voters, from Position) *Merger { return &Merger{voters: voters, at: from} }

// Needs reports whether the merger has room for a replica's next page.
func (m *Merger) Needs(replica int) bool { return !m.heard.Has(replica) }

// Add takes a replica's next page, which must have passed Page.Check. It ignores a page that does not cover At.
func (m *Merger) Add(replica int, p Page) {
	if m.voters.Has(replica) && !m.at.Before(p.From) && m.at.Before(p.Next) {
		m.pages[replica] = p.Since(m.at)
		m.heard = m.heard.With(replica)
	}
}

// Stragglers returns the voters that the merger is still waiting for although a quorum has reported. It must be called
// right after Next has returned false. Excusing these voters lets the merger continue.
func (m *Merger) Stragglers() quorum.Set {
	if !m.voters.Decide(m.heard) {
		return 0
	}
	return m.awaited()
}

// Excuse tells the merger not to wait for the voters in s, even if they might still confirm an entry that too few
// others have reported.
func (m *Merger) Excuse(s quorum.Set) { m.excused = s }

// Next returns the positions that can be decided now as one page, or false if there are none.
func (m *Merger) Next() (Page, bool) {
	p := Page{From: m.at}
	m.outvoted = 0

	// A page has only one era, so it ends where the next one begins.
	continues := func(s Stamp) bool { return m.at == p.From || s.Era == p.Stamp.Era }
	for size := 0; size < PageBytes; {
		if e := m.confirmed(true); e != nil {
			if !continues(e.Stamp()) {
				break
			}
			p.Stamp = e.Stamp()
			m.judge(e, m.at.Next())
			p.Entries = append(p.Entries, *e)
			size += e.Bytes()
			m.advance(m.at.Next())
			continue
		}

		if to := m.emptyUpTo(); m.at.Before(to.Position) {
			if !continues(to.Stamp) {
				break
			}
			if m.at == p.From || to.Seen() != m.at.Seen() { // Otherwise the page already has that batch's stamp.
				p.Stamp = to.Stamp
			}
			m.judge(nil, to.Position)
			m.advance(to.Position)
			continue
		}

		if !m.voters.Decide(m.heard) || m.worthWaiting() {
			break
		}

		if e := m.confirmed(false); e != nil {
			if !continues(e.Stamp()) {
				break
			}
			p.Stamp = e.Stamp()
			bare := Entry{
				Position: e.Position, TimeUS: e.TimeUS, Era: e.Era, Client: e.Client, Number: e.Number, Op: e.Op, NoResult: true,
			}
			p.Entries = append(p.Entries, bare)
			size += bare.Bytes()
			m.advance(m.at.Next())
			continue
		}

		p.Gap = m.at == p.From
		if p.Gap {
			m.advance(m.endOfGap())
		}
		break
	}

	p.Next = m.at
	return p, p.From != p.Next
}

// judge notes the voters that contradict a decision: that e is the only entry before the position to or, if e is nil,
// that there is none. A voter that admits to a gap, or lacks a result or has only its digest, contradicts nothing.
func (m *Merger) judge(e *Entry, to Position) {
	for i := range m.heard.All() {
		p := &m.pages[i]
		o := m.entry(i)
		wrong := len(p.Entries) > 0 && p.Entries[0].Before(to)
		if e != nil {
			wrong = o == nil || !o.sameSubject(e) || (!o.NoResult && o.Digest.IsZero() == e.Digest.IsZero() && !o.sameValue(e))
		}

		if wrong && !p.Gap {
			m.outvoted = m.outvoted.With(i)
		}
	}
}

// advance moves on to a later position, and drops what the pages say about earlier ones.
func (m *Merger) advance(to Position) {
	m.at = to
	for i := range m.heard.All() {
		if p := &m.pages[i]; to.Before(p.Next) {
			*p = p.Since(to)
		} else {
			*p = Page{}
			m.heard = m.heard.Without(i)
		}
	}
}

// entry returns the entry that a replica reports at the current position, or nil.
func (m *Merger) entry(replica int) *Entry {
	if list := m.pages[replica].Entries; len(list) > 0 && list[0].Position == m.at {
		return &list[0]
	}
	return nil
}

// alike returns the voters that report the same entry as e. If whole is set, the value must match too.
func (m *Merger) alike(e *Entry, whole bool) (s quorum.Set) {
	for i := range m.heard.All() {
		if o := m.entry(i); o != nil && o.Era == e.Era && o.sameSubject(e) && (!whole || o.sameValue(e)) {
			s = s.With(i)
		}
	}
	return s
}

// confirmed returns the entry that f+1 voters report at the current position, or nil. Unless whole is set, they need
// not agree on its value. In that case the entry must be an operation, because an event means nothing without its data.
func (m *Merger) confirmed(whole bool) *Entry {
	for i := range m.heard.All() {
		if e := m.entry(i); e != nil && (whole || !e.isEvent()) && m.voters.Vouch(m.alike(e, whole)) {
			return e
		}
	}
	return nil
}

// nextEntry returns the position up to which a replica reports that there are no entries.
func (m *Merger) nextEntry(replica int) Position {
	switch p := &m.pages[replica]; {
	case !m.heard.Has(replica), p.Gap:
		return m.at
	case len(p.Entries) > 0:
		return p.Entries[0].Position
	default:
		return p.Next
	}
}

// emptyAt returns the voters that report no entries before the given position.
func (m *Merger) emptyAt(to Position) quorum.Set {
	return m.voters.Where(func(i int) bool { return !m.nextEntry(i).Before(to) })
}

// emptyUpTo returns the highest position up to which f+1 voters report that there are no entries, and the same era.
// Its stamp has a time only if f+1 of their pages end there.
func (m *Merger) emptyUpTo() Cursor {
	best := Cursor{Position: m.at}
	for i := range m.heard.All() {
		to := m.nextEntry(i)
		era := m.pages[i].Stamp.Era
		inEra := m.voters.Where(func(j int) bool { return m.pages[j].Stamp.Era == era })
		if best.Before(to) && m.voters.Vouch(m.emptyAt(to)&inEra) {
			best = Cursor{Position: to, Stamp: Stamp{Era: era}}
		}
	}

	for i := range m.heard.All() {
		end := m.pages[i].Resume()
		if end.Position != best.Position || end.Stamp.Era != best.Stamp.Era {
			continue
		}
		if m.voters.Vouch(m.voters.Where(func(j int) bool { return m.pages[j].Resume() == end })) {
			return end
		}
	}
	return best
}

// awaited returns the voters that have not reported on the current position, and are not excused.
func (m *Merger) awaited() quorum.Set {
	return m.voters.Where(func(i int) bool { return !m.excused.Has(i) && !m.heard.Has(i) })
}

// worthWaiting reports whether the awaited voters could confirm more than is confirmed now.
func (m *Merger) worthWaiting() bool {
	awaited := m.awaited()
	if awaited == 0 {
		return false
	}
	lacksOnlyResult := m.confirmed(false) != nil
	for i := range m.heard.All() {
		if e := m.entry(i); e != nil && m.voters.Vouch(awaited|m.alike(e, lacksOnlyResult || e.isEvent())) {
			return true
		}
	}
	return !lacksOnlyResult && m.voters.Vouch(awaited|m.emptyAt(m.at.Next()))
}

// endOfGap returns the first later batch that f+1 voters may have. Faulty replicas cannot move it past the batch at
// which the correct ones resume, because a quorum has been heard.
func (m *Merger) endOfGap() Position {
	awaited := m.awaited()
	resumes, _ := m.voters.Earliest(func(i int) (uint64, bool) {
		if p := &m.pages[i]; p.Gap {
			return p.Next.Batch, true
		}
		return m.at.Batch, m.heard.Has(i) || awaited.Has(i)
	})
	return Position{Batch: max(resumes, m.at.Batch+1)}
}
