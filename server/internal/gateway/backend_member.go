package gateway

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/epochproof"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// A Member is the part of a Backend that concerns its place in the cluster, and the cluster's records.
type Member interface {
	// Follow passes consecutive pages to send, starting at from, until send fails or ctx ends. It returns the cause.
	Follow(ctx context.Context, kind feed.Kind, from feed.Position, send func(*feed.Page) error) error
	// Linked returns an error until the replica has once been linked to every other voter, with all of them voting, and
	// has then had all the history that it can fetch.
	Linked() error
	// RetryAfter returns how long it will take until the replica's queue has room again.
	RetryAfter() time.Duration
	// RoundTrip returns how long a quorum takes to answer, or 0 if that is unknown.
	RoundTrip() time.Duration
	// CatchUp waits until the replica has executed every batch that it has prepared so far.
	CatchUp(ctx context.Context) error

	// AnswerQuery is like AnswerReads for a single read, but tells the application who is reading, and can answer as of a
	// given batch. The answer has the result, never just its digest.
	AnswerQuery(caller string, q wire.ReadQuery, answer func(wire.ReadAnswer))
	// IDsFrom returns up to limit of the ids that belong to the same name as first, starting at first. It also returns
	// the version of the rules in force.
	IDsFrom(ctx context.Context, first string, limit int) (ids []string, rulesVersion uint64, err error)
	// ServiceIDs returns the ids among which the processes of a name spread out.
	ServiceIDs(ctx context.Context, name string) (clienttable.ServiceIDs, error)
	// Proofs returns a page of the proofs of the epochs after the given one, and reports whether more follow.
	Proofs(after uint64) (proofs [][]byte, more bool)
	// Trace returns parts of the replica's record of when it sent and received messages.
	Trace(ctx context.Context, in *pbftv1.GetTraceRequest) (*pbftv1.GetTraceResponse, error)

	// Proposals returns the administrators' proposals, sorted by serial. It includes those that have taken effect only if
	// enacted is set.
	Proposals(ctx context.Context, enacted bool) ([]request.Proposal, error)
	// DescribeNames returns what the state holds about each of the clients' names.
	DescribeNames(ctx context.Context, names []string) ([]execution.NameInfo, error)
	// Rehearse checks an administrative operation without executing it.
	Rehearse(ctx context.Context, op *request.ConfigOp, signer request.Key) (execution.Rehearsal, error)

	// Exhibits returns the evidence against other replicas.
	Exhibits() ([]*pbftv1.Exhibit, error)
	// KeepExhibit verifies an exhibit from a client, and keeps it. The error is a gRPC status.
	KeepExhibit(x *pbftv1.Exhibit) error

	// Primary returns the replica's view and the index of its primary.
	Primary(ctx context.Context) (view uint64, primary int, err error)
	// CanHandOver returns why the replica cannot give up the view now, or nil.
	CanHandOver(view uint64) error
	// HandOver gives up the view if the replica is still its primary, and waits for a later view.
	HandOver(ctx context.Context, view uint64) (next uint64, primary int, err error)
	// Accuse answers ClusterService.Accuse for the replica's operator.
	Accuse(ctx context.Context, in *pbftv1.AccuseRequest) (*pbftv1.AccuseResponse, error)
	// Found answers ClusterService.Found for a caller whose key may give that order.
	Found(ctx context.Context, in *pbftv1.FoundRequest, by crypto.PublicKey) (*pbftv1.FoundResponse, error)

	// ReadHistory passes to send the encoding of the first few MiB of the records in a range of batches. Calls of
	// the same name are served one at a time.
	ReadHistory(ctx context.Context, caller HistoryReader, first, last uint64, send func(part []byte) error) error
	// AttestHistory returns an encoded attestation for the start of a range of batches.
	AttestHistory(ctx context.Context, caller HistoryReader, first, last uint64, state crypto.Digest) ([]byte, error)

	// Acts returns a page of the acts that follow the given serial number, and the total number of acts.
	Acts(ctx context.Context, after uint64) (page []request.Act, total uint64, err error)

	// Spaces answers ClusterService.ListSpaces.
	Spaces(ctx context.Context, firstPrefix string) (*pbftv1.ListSpacesResponse, error)

	// Program answers ClusterService.GetProgram. A nil digest selects the active program. The source is empty if the
	// replica lacks it.
	Program(ctx context.Context, digest *crypto.Digest) (*pbftv1.GetProgramResponse, error)

	// TryUpgrade returns the reason why the program would not become active now, or "". It reports false if the
	// application cannot tell.
	TryUpgrade(ctx context.Context, p *request.Program) (failure string, tried bool, err error)
}

// A Selector is the part of a Backend that filters its feeds, and knows cheaply which prefixes have been quiet.
type Selector interface {
	// Select is like Member.Follow for a part of a feed.
	Select(ctx context.Context, s feed.Selection, from feed.Position, send func(*feed.Page) error) error
	// AwaitEntry waits until the page at a position may have a selected entry or has been awaited, or until ctx ends.
	AwaitEntry(ctx context.Context, s feed.Selection, from feed.Position)
	// PageEnd returns the end of the page at a position, or the zero position if there is nothing new.
	PageEnd(ctx context.Context, s feed.Selection, from feed.Position) (feed.Position, error)
	// Shorten makes the selection's pages about past batches as short as those of a replica that has never watched it.
	Shorten(s feed.Selection)
	// LastRollback returns what the replica's state says about the positions that may have been used twice.
	LastRollback(ctx context.Context) (rules.Rollback, error)

	// RunsKV reports whether the application is exactly kv, which lets every reader read every entry.
	RunsKV() bool
}

// A HistoryReader is a caller that reads the history.
type HistoryReader struct {
	Name       string
	SeesWrites bool // SeesWrites is set if it may see the records of a program's writes.
}

// A Draft is an answer or a receipt that has no signatures yet.
type Draft struct {
	Answer    *pbftv1.Answer
	Receipt   *pbftv1.Receipt
	Statement []byte // Statement holds the bytes on which the signers must agree.
	N         uint64 // N is the last executed batch, and TimeUS is its agreed time.
	TimeUS    int64
	Next      uint64            // Next is the next number of the client id, for SUBJECT_OUTCOME and SUBJECT_GROUP.
	Results   [][]byte          // Results holds the results that the answer for a group lists.
	Anchor    epochproof.Anchor // Anchor has the voters of the statement's epoch, and Chain leads to them.
	Chain     epochproof.Chain
	Err       error // Err says why there is no answer. It is a gRPC status if asking again will not help.
}
