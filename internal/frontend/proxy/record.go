package proxy

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/frontend/door"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file names the writes in the access log.

// NoteWrite is called by the gateway, with the request that a call is about to make or has found.
func (*proxy) NoteWrite(ctx context.Context, client string, number uint64, repeated bool) {
	door.CallOf(ctx).NoteWrite(door.Write{Client: client, Number: number, Repeated: repeated})
}

// logWrite gives a request on a stream its own line. Without a result or a refusal, the outcome is unknown.
func logWrite(stream *door.Call, w door.Write, began time.Time, result *request.Result, refusal error) {
	if result == nil {
		if refusal == nil {
			refusal = status.Error(codes.DeadlineExceeded, "")
		}
		stream.LogWrite(w, began, door.StatusOf(refusal))
		return
	}

	outcome := result.Status
	if verdict := idempotency.VerdictOf(result); verdict.Code == idempotency.Repeated {
		w = door.Write{Client: verdict.First.Client, Number: verdict.First.Result.Number, Repeated: true}
		outcome = request.StatusOK
	}
	stream.LogWrite(w, began, outcome.String())
}

// logGroup gives each request of a relayed group its own line, given the verified response or the error.
func logGroup(call *door.Call, group *request.GroupView, began time.Time, out *pbftv1.SubmitGroupResponse, err error) {
	if call == nil {
		return
	}

	executed := map[uint64]bool{}
	for _, entry := range signedanswer.ParseGroupOutcome(out.GetAnswer().GetResult()).Entries {
		executed[entry.Number] = true
	}

	query := signedanswer.QueryOf(group)
	for _, number := range query.Numbers {
		var result *request.Result
		if executed[number] {
			result = &request.Result{Status: request.StatusOK}
		}
		logWrite(call, door.Write{Client: query.Client, Number: number}, began, result, err)
	}
}
