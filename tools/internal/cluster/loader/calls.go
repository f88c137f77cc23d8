//go:build ignore

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"

	"github.com/pbft-go/pbft/client/pbftclient"
)

// carryOut carries out an operation, and records its outcome.
func carryOut(ctx context.Context, op *operation, c *pbftclient.Client, s *pbftclient.Session) {
	switch op.Action {
	case "":
		op.writeOrRead(ctx, s)
	case "prepare":
		op.prepare(ctx, s)
	case "log":
		op.end(op.followLog(ctx, c))
	case "mirror":
		op.end(op.mirror(ctx, c))
	default:
		log.Fatalf("the Go client has no action %q", op.Action)
	}
}

func (op *operation) writeOrRead(ctx context.Context, s *pbftclient.Session) {
	var r pbftclient.Result
	var err error
	switch {
	case op.Key != "":
		r, err = s.SubmitOnce(ctx, op.Key, []byte(op.Op))
	case op.Stored != "":
		r, err = op.sendStored(ctx, s)
	default:
		r, err = op.send(ctx, s)
	}

	op.record(r, err)
	op.Repeated = r.Repeated
	op.Never = errors.Is(err, pbftclient.ErrNumberReused)
	if unknown, ok := errors.AsType[*pbftclient.UnknownError](err); ok && op.Key == "" {
		op.store(unknown.ID())
	}
}

// record notes the outcome of a write or a read.
func (op *operation) record(r pbftclient.Result, err error) {
	// A result that comes with an error is an outcome too. The loader must also build with the previous release, so it
	// cannot name that error. A write with a key should never lose all of its result.
	executed := len(r.Value) > 0 || len(r.Beginning) > 0 || (r.Gone && op.Key == "")
	if err == nil || executed {
		op.Known = true
		op.Number = r.Number
		op.Batch = r.N
		op.Gone = r.Gone
		op.Refused = err != nil && !r.Gone
		op.Result = string(r.Value)
		return
	}

	op.Error = err.Error()
	if unknown, ok := errors.AsType[*pbftclient.UnknownError](err); ok {
		op.Number = unknown.Number
		return
	}

	readTimedOut := op.Read && errors.Is(err, context.DeadlineExceeded)
	op.Unsent = errors.Is(err, pbftclient.ErrNotSent)
	op.Failed = !op.Unsent && !readTimedOut
}

func (op *operation) send(ctx context.Context, s *pbftclient.Session) (r pbftclient.Result, err error) {
	if op.Read && op.Try {
		if r, op.Read, _ = s.TryRead(ctx, []byte(op.Op)); op.Read {
			return pbftclient.Result{Value: r.Value}, nil
		}
	}
	switch {
	case op.Read:
		return s.Read(ctx, []byte(op.Op))
	case op.Number == 0:
		return s.Submit(ctx, []byte(op.Op))
	}
	return s.SubmitNumber(ctx, op.Number, []byte(op.Op))
}

func (op *operation) sendStored(ctx context.Context, s *pbftclient.Session) (pbftclient.Result, error) {
	var id pbftclient.RequestID
	if err := json.Unmarshal([]byte(op.Stored), &id); err != nil {
		return pbftclient.Result{}, fmt.Errorf("the stored request: %w", err)
	}
	return s.Send(ctx, id, []byte(op.Op))
}

func (op *operation) prepare(ctx context.Context, s *pbftclient.Session) {
	id, err := s.Prepare(ctx)
	if err != nil {
		op.record(pbftclient.Result{}, err)
		return
	}
	op.store(id)
}

func (op *operation) store(id pbftclient.RequestID) {
	text, _ := json.Marshal(id) // Marshalling these fields cannot fail.
	op.Stored = string(text)
}

// An item is an Item of the harness.
type item struct {
	Type, Position, Resume, Client, Op, Result string
	Key, Value, Mark, Reason                   string
	Batch                                      uint64
}

func (op *operation) yield(x item) { reply(map[string]any{"ID": op.ID, "Item": x}) }

// end records the error with which a feed or a mirror has ended.
func (op *operation) end(err error) {
	op.Error = fmt.Sprint(err)
	op.OtherHistory = errors.Is(err, pbftclient.ErrOtherHistory)
	op.Failed = true
}

func (op *operation) followLog(ctx context.Context, c *pbftclient.Client) error {
	for e, err := range c.ResumeLog(ctx, op.From) {
		if gap, ok := errors.AsType[*pbftclient.GapError](err); ok {
			op.yield(item{Type: "gap", Position: fmt.Sprint(gap.First, ".0"), Resume: fmt.Sprint(gap.Last+1, ".0")})
			continue
		}
		if err != nil {
			return err
		}

		op.yield(item{
			Type: "entry", Position: e.Position.String(), Resume: e.Resume,
			Client: e.Client, Op: string(e.Op), Result: string(e.Result),
		})
	}
	return errors.New("the feed has ended without an error")
}

var mirrorTypes = map[pbftclient.MirrorKind]string{
	pbftclient.MirrorReset:  "reset",
	pbftclient.MirrorPut:    "put",
	pbftclient.MirrorDelete: "delete",
	pbftclient.MirrorSynced: "synced",
}

func (op *operation) mirror(ctx context.Context, c *pbftclient.Client) error {
	for x, err := range c.Mirror(ctx, op.Op, op.From) {
		if err != nil {
			return err
		}
		op.yield(item{
			Type: mirrorTypes[x.Kind], Key: string(x.Key), Value: string(x.Value),
			Batch: x.Batch, Mark: x.Mark, Reason: x.Reason,
		})
	}
	return errors.New("the mirror has ended without an error")
}
