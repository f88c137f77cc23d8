package pbftbackup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// maxPage limits a response to ReadHistory, which a correct replica ends with the record that exceeds about 4 MiB.
const maxPage = 8<<20 + archive.MaxRecord

// A supplier is a voter as a source of records. The one that has taken the least time so far is asked next, so the load
// is spread, and a slow voter costs little more time than a fast one.
type supplier struct {
	spent time.Duration
	extra time.Duration // extra is added to the timeout, because a large page did not arrive in time.

	head *archive.Record // head is the next record of the latest page, or nil. It has not been verified.
	rest crypto.Reader
}

// seek returns the record of batch n if the page has it, and discards the earlier ones.
func (s *supplier) seek(c crypto.ClusterID, n uint64) *archive.Record {
	for s.head == nil || s.head.Header.N < n {
		s.head = nil
		if s.rest.Len() > 0 {
			s.head, _ = archive.ReadRecord(&s.rest, c) // A page ends at a record that is malformed or cut short.
		}
		if s.head == nil {
			s.rest = crypto.Reader{}
			return nil
		}
	}
	if s.head.Header.N > n {
		return nil
	}
	return s.head
}

// holdersOf returns the voters that attest any of the given parts.
func holdersOf(found *archive.Finding, parts archive.Parts) (s quorum.Set) {
	for part := range archive.NumParts {
		if parts.Has(part) {
			s |= found.Holders[part]
		}
	}
	return s
}

// collect returns a verified record with all the confirmed parts that their holders still supply, or nil. It reads
// ahead, but not beyond batch last.
func (at *attesters) collect(ctx context.Context, found *archive.Finding, last uint64) (all *archive.Record) {
	cost := func(i int) time.Duration {
		if at.suppliers[i].seek(at.Cluster, found.N) != nil {
			return -1
		}
		return at.suppliers[i].spent
	}

	lacks := found.Parts
	var tried quorum.Set
	for {
		left := slices.Collect((holdersOf(found, lacks) &^ (tried | at.failed)).All())
		if len(left) == 0 {
			return all
		}

		i := slices.MinFunc(left, func(a, b int) int { return cmp.Compare(cost(a), cost(b)) })
		if cost(i) >= 0 && !at.readPage(ctx, i, archive.Range{First: found.N, Last: last}) {
			continue
		}

		tried = tried.With(i)
		if r := at.suppliers[i].seek(at.Cluster, found.N); r != nil {
			r.Keep(found.Parts)
			if err := found.Check(r); err != nil {
				at.fail(i, err)
				continue
			}
			all = combine(all, r)
			lacks = lacks &^ r.Parts
		}

		if holdersOf(found, lacks).Has(i) {
			// The voter has trimmed its history since it made the attestation, or is withholding the record.
			at.Latest[i] = nil
			at.suppliers[i] = supplier{spent: at.suppliers[i].spent + partTimeout}
		}
	}
}

// combine adds to r the parts of all, which may be nil, and returns r.
func combine(all, r *archive.Record) *archive.Record {
	if all == nil {
		return r
	}

	if all.Parts.Has(archive.Results) {
		r.Results = all.Results
	}
	if all.Parts.Has(archive.Events) {
		r.Events = all.Events
	}
	r.Parts |= all.Parts
	r.Link = cmp.Or(r.Link, all.Link)
	return r
}

// readPage asks a voter for the records at the start of a range, and reports whether the call succeeded.
func (at *attesters) readPage(ctx context.Context, i int, span archive.Range) bool {
	s := &at.suppliers[i]
	began := time.Now()
	timeout := partTimeout + s.extra
	page, err := insist(ctx, timeout, func(ctx context.Context) (page []byte, err error) {
		stream, err := pbftv1.NewClusterServiceClient(at.view.Conns[i]).ReadHistory(ctx,
			&pbftv1.ReadHistoryRequest{First: span.First, Last: span.Last}, grpc.MaxCallRecvMsgSize(2*partBytes))
		for err == nil {
			var part *pbftv1.ReadHistoryResponse
			part, err = stream.Recv()
			page = append(page, part.GetData()...)
			if len(page) > maxPage {
				return nil, errors.New("it sends more than a page of the history can hold")
			}
		}
		return page, err
	})

	s.spent += time.Since(began)
	s.head = nil
	s.rest = crypto.NewReader(page)

	switch {
	case errors.Is(err, io.EOF):
		return true
	case len(page) >= partBytes*int(timeout/partTimeout): // The link is slow or was interrupted, but it works.
		if s.seek(at.Cluster, span.First) == nil {
			s.extra += timeout
		}
	default:
		at.fail(i, err)
	}
	return false
}
