package proxy

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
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

// noteGroup records the writes of a relayed group that a verified response proves executed. If out is nil, any of them
// may have been, so it records them all.
func noteGroup(call *door.Call, group *request.GroupView, out *pbftv1.SubmitGroupResponse) {
	query := signedanswer.QueryOf(group)
	numbers := query.Numbers
	if out != nil {
		numbers = nil
		for _, entry := range signedanswer.ParseGroupOutcome(out.GetAnswer().GetResult()).Entries {
			numbers = append(numbers, entry.Number)
		}
	}

	writes := make([]door.Write, len(numbers))
	for i, number := range numbers {
		writes[i] = door.Write{Client: query.Client, Number: number}
	}
	call.NoteWrite(writes...)
}
