package execution

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

const (
	// A page ends with the record that reaches either limit. Execution waits while a page is read or verified.
	pageBytes   = 512 << 10
	pageBatches = 256
	// maxPage is the largest possible size of a page, in bytes.
	maxPage = pageBytes + archive.MaxRecord
)

// outgoing is a page that is too large for one message, and that a peer is fetching.
type outgoing struct {
	last    uint64
	data    []byte
	askedAt uint64
}

// Serve answers a question from another replica.
func (r *Refiller) Serve(from int, question *message.FetchHistory, post Post) {
	answer := &message.HistoryAnswer{Subject: question.Subject, Last: question.Last, Offset: question.Offset}
	switch question.Subject {
	case message.HistoryHoldings:
		answer.Data = r.holdings()
	case message.HistoryMarks:
		answer.Data = r.digests(question)
	case message.HistoryRecords:
		// A page is encoded once, and kept until its last fragment has been sent. The fragments thus fit together even
		// if the history changes meanwhile.
		out := &r.peers[from].sending
		if question.Offset == 0 {
			*out = outgoing{last: question.Last, data: r.records(question), askedAt: r.now}
		}
		if out.last != question.Last || question.Offset >= uint64(len(out.data)) {
			return
		}

		answer.Data = out.data[question.Offset:]
		answer.More = len(answer.Data) > message.MaxHistory
		if answer.More || question.Offset > 0 {
			// The send queue counts only the fragment, so the fragment must not keep the whole page in memory.
			answer.Data = append([]byte(nil), answer.Data[:min(len(answer.Data), message.MaxHistory)]...)
		}

		if !answer.More {
			*out = outgoing{}
		}
	}

	post(message.ReplicaID(from), answer)
}

func (r *Refiller) holdings() []byte {
	b := []byte{0}
	if r.Store.Guessing() {
		b[0] = 1
	}

	for _, batches := range r.Store.Holdings() {
		b = batches.Coarse().Append(b)
	}
	return b
}

// readHoldings decodes a peer's holdings. If they are malformed, the peer is taken to hold nothing.
func readHoldings(data []byte) (h archive.Holdings, guessing bool) {
	in := crypto.NewReader(data)
	guessing = in.U8() != 0
	for p := range h {
		var err error
		if h[p], err = archive.ReadRanges(&in); err != nil || len(h[p]) > archive.MaxRanges {
			return archive.Holdings{}, false
		}
	}
	return h, guessing
}

// records encodes a page: the steps of the last batch's ancestors, and then consecutive records from that batch down.
func (r *Refiller) records(m *message.FetchHistory) []byte {
	steps := r.ancestors(m.Last)
	b := []byte{byte(len(steps))}
	for _, s := range steps {
		b = s.Append(b)
	}

	// The receiver reads the omitted bodies from its own disk, so they count towards the size of the page too.
	omitted := 0
	for n := m.Last; n >= max(m.First, 1) && m.Last-n < pageBatches && len(b)+omitted < pageBytes; n-- {
		record := r.Store.Record(n, !m.NoBodies)
		if record == nil {
			break
		}
		if m.NoBodies {
			record.Body = nil
			omitted += int(record.Header.Bytes)
		}
		b = record.Append(b, r.Cluster)
	}

	return b
}

// ancestors returns the steps that lead from node n to a peak, as far as the store has them.
func (r *Refiller) ancestors(n uint64) (steps []archive.Step) {
	for size := r.Store.Frontier().Size; n > 0 && n < size; {
		n = archive.Parent(n)
		if record := r.Store.Record(n, false); record != nil && record.Link != nil {
			steps = append(steps, record.Step())
		}
	}
	return steps
}

// digests encodes the part digests of a page, or only their digest if that is the one in the question.
func (r *Refiller) digests(m *message.FetchHistory) (b []byte) {
	read := 0
	for n := m.Last; n >= max(m.First, 1) && m.Last-n < pageBatches && read < pageBytes; n-- {
		// The receiver compares part digests by their position, so a missing batch keeps its place, with zeros.
		var digests archive.Marks
		if record := r.Store.Record(n, false); record != nil {
			digests = record.Marks()
			read += len(record.Outcomes) + len(record.Results) + len(record.Events)
		}
		b = appendDigests(b, digests)
	}

	if r.Cluster.ValueDigest(b) == m.Digest {
		return m.Digest[:]
	}
	return b
}

func appendDigests(b []byte, digests archive.Marks) []byte {
	for i := range digests {
		b = append(b, digests[i][:]...)
	}
	return b
}
