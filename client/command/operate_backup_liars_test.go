//go:build !quick

package command

import (
	"bytes"
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// An archivist is a fake replica that serves an edited copy of a real history.
type archivist struct {
	pbftv1.UnimplementedClusterServiceServer
	edit  func(r *archive.Record, reading bool) // edit hides a record by removing all of its parts.
	delay time.Duration                         // If delay is set, each call takes that long and yields one batch.
	err   error

	index int
	of    *running
}

func (a archivist) records(ctx context.Context, first, last uint64, reading bool) (list []*archive.Record) {
	select {
	case <-time.After(a.delay):
	case <-ctx.Done():
	}
	stream, err := pbftv1.NewClusterServiceClient(a.of.Conn(0)).ReadHistory(ctx,
		&pbftv1.ReadHistoryRequest{First: first, Last: last})
	var page []byte
	for err == nil {
		var part *pbftv1.ReadHistoryResponse
		part, err = stream.Recv()
		page = append(page, part.GetData()...)
	}
	for in := crypto.NewReader(page); in.Len() > 0 && (a.delay == 0 || list == nil); {
		r, _ := archive.ReadRecord(&in, a.of.Config.ClusterID)
		if a.edit != nil {
			a.edit(r, reading)
		}
		if r.Parts != 0 {
			list = append(list, r)
		}
	}
	return list
}

func (a archivist) ReadHistory(
	in *pbftv1.ReadHistoryRequest, out grpc.ServerStreamingServer[pbftv1.ReadHistoryResponse],
) error {
	var page []byte
	for _, r := range a.records(out.Context(), in.GetFirst(), in.GetLast(), true) {
		page = r.Append(page, a.of.Config.ClusterID)
	}
	return out.Send(&pbftv1.ReadHistoryResponse{Data: page})
}

func (a archivist) AttestHistory(
	ctx context.Context, in *pbftv1.AttestHistoryRequest,
) (*pbftv1.AttestHistoryResponse, error) {
	list := archive.Attestation{Replica: a.index, Range: archive.Range{First: in.GetFirst(), Last: in.GetLast()}}
	if a.delay > 0 {
		list.Last = list.First
	}
	for _, r := range a.records(ctx, list.First, list.Last, false) {
		list.Held = append(list.Held, archive.Attested{N: r.Header.N, Marks: r.Marks()})
	}
	id := a.of.Config.ClusterID
	list.Sign(crypto.DevelopmentSigner(id, a.index), id, crypto.Digest(in.GetState()))
	return &pbftv1.AttestHistoryResponse{Attestation: list.Append(nil, nil)}, a.err
}

// withArchivists returns the flag that substitutes fakes for all replicas.
func (r *running) withArchivists(t *testing.T, fakes [4]archivist) string {
	var addrs []string
	for i, a := range fakes {
		a.index, a.of = i, r
		addrs = append(addrs, serve(t, func(s *grpc.Server) {
			pbftv1.RegisterClusterServiceServer(s, a)
			pbftv1.RegisterBackupServiceServer(s, &forger{real: pbftv1.NewBackupServiceClient(r.Conn(i)), forge: bytes.Clone})
		}))
	}
	return "--replicas=" + strings.Join(addrs, ",")
}

// lacking returns a fake that lacks a part of every record.
func lacking(p archive.Part) archivist {
	return archivist{edit: func(r *archive.Record, _ bool) { r.Keep(archive.Whole &^ (1 << p)) }}
}

func hiding(when func(n uint64, reading bool) bool) archivist {
	return archivist{edit: func(r *archive.Record, reading bool) {
		if when(r.Header.N, reading) {
			r.Keep(0)
		}
	}}
}

func TestABackupHoldsExactlyWhatEnoughVotersAttest(t *testing.T) {
	longtest.Slow(t)
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "ckpt_interval: 16")
		r.want(t, exitOK, "submit", "genuine")
		full, _, _ := r.saved(t)
		var read atomic.Bool
		var (
			good      archivist
			empty     = hiding(func(uint64, bool) bool { return true })
			withholds = hiding(func(_ uint64, reading bool) bool { return reading })
			holed     = hiding(func(n uint64, _ bool) bool { return n == 3 || n == 4 })
			trims     = hiding(func(n uint64, reading bool) bool {
				read.CompareAndSwap(false, reading)
				return read.Load() && n < 6
			})
			plants = archivist{edit: func(r *archive.Record, _ bool) { r.TimeUS++ }}
			swaps  = archivist{edit: func(r *archive.Record, _ bool) {
				r.Body = bytes.ReplaceAll(r.Body, []byte("genuine"), []byte("planted"))
			}}
			drips     = archivist{delay: partTimeout - time.Second}
			old       = archivist{err: status.Error(codes.Unimplemented, "unknown method AttestHistory")}
			down      = archivist{err: status.Error(codes.Unavailable, "down")}
			noResults = lacking(archive.Results)
			noEvents  = lacking(archive.Events)
		)
		for _, test := range []struct {
			name    string
			fakes   [4]archivist
			warning string
		}{
			{"false marks", [4]archivist{plants, empty, good, good}, ""},
			{"false bodies", [4]archivist{swaps, empty, good, good}, ""},
			{"withheld records", [4]archivist{withholds, empty, good, good}, ""},
			{"silence", [4]archivist{{delay: time.Hour}, empty, good, good}, ""},
			{"a trickle", [4]archivist{drips, empty, good, good}, ""},
			{"a slow holder", [4]archivist{empty, empty, good, {delay: time.Second}}, ""},
			{"scattered parts", [4]archivist{noResults, noResults, noEvents, noEvents}, ""},
			{"half upgraded", [4]archivist{old, old, good, good}, ""},
			{"one copy of a part", [4]archivist{good, noResults, noResults, noResults}, "results or events of 16 batches"},
		} {
			began := time.Now()
			file, _, out := r.saved(t, r.withArchivists(t, test.fakes))
			if took := time.Since(began); !strings.Contains(out, test.warning) || took > 4*time.Minute ||
				test.warning == "" && (strings.Contains(out, "warning") || took > partTimeout) {
				t.Errorf("%s: after %v, backup printed %q, want the warning %q", test.name, took, out, test.warning)
			}
			if _, _, out := r.saved(t, "--since", file); strings.Contains(out, "lacks") {
				t.Errorf("%s: an increment has not filled the gaps: %s", test.name, out)
			}
		}
		for want, fakes := range map[string][4]archivist{ //maporder: each by itself
			"of the running replicas hold batches 3": {plants, holed, holed, good},
			"the replicas no longer have batches 1":  {trims, trims, trims, trims},
			"kept the backup waiting":                {drips, empty, empty, good},
			"too many replicas failed":               {down, down, down, good},
			"must be upgraded to release 0.11":       {old, old, old, good},
			"contradicts the certified history tree": {plants, plants, plants, plants},
		} {
			read.Store(false)
			began := time.Now()
			file := r.savedInPart(t, want, r.withArchivists(t, fakes))
			if took := time.Since(began); took > 4*time.Minute {
				t.Errorf("%s: the backup took %v", want, took)
			}
			if _, _, out := r.saved(t, "--since", file); strings.Contains(out, "lacks") {
				t.Errorf("%s: an increment has not filled the gaps: %s", want, out)
			}
		}
		r.wants(t, exitFailed, "batch 16 differs", "backup", full+"x", "--since", full,
			r.withArchivists(t, [4]archivist{plants, plants, plants, plants}))
	})
}
