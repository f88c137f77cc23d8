package gateway

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A retryError says that the outcome of a request with an automatic identity is unknown.
type retryError struct {
	error
	retry   proto.Message // retry, if set, is the call that repeats the request. JSON callers get it with the error.
	unnamed bool          // unnamed is set if the call did not name its request, so that a repeat is a second write.
}

// GRPCStatus returns the status that gRPC sends.
func (e retryError) GRPCStatus() *status.Status { return status.Convert(e.error) }

// adviseRetry adds a request's automatic identity to an error that leaves its outcome unknown. It returns any other
// error unchanged. retry is the caller's message with that identity filled in, and unnamed is set if this call has
// chosen the identity.
func (a api) adviseRetry(
	ctx context.Context, err error, in *pbftv1.SubmitRequest, retry proto.Message, unnamed bool,
) error {
	// The caller of a cancelled call may still be listening, for example if it has closed only its half of a connection.
	code := status.Code(err)
	isUnknown := code == codes.DeadlineExceeded || code == codes.Canceled
	if !isUnknown || !request.IsAutomatic(in.GetClient()) {
		return err
	}

	fields := map[string]string{
		"client":  in.GetClient(),
		"number":  strconv.FormatUint(in.GetNumber(), 10),
		"session": strconv.FormatUint(in.GetSession(), 10),
		"since":   strconv.FormatUint(in.GetSince(), 10),
	}

	// In most languages, trailers are easier to read than the details of a status.
	trailer := metadata.MD{}
	for name, value := range fields {
		trailer.Set("pbft-"+name, value)
	}
	_ = grpc.SetTrailer(ctx, trailer) // This fails only if the caller has left.
	fields["client_in_cluster"] = a.role.idInCluster(in.GetClient())

	advice := "post the body in the field retry of this response"
	if !a.json {
		advice = fmt.Sprintf("send the operation with client %s, number %d, session %d and since %d",
			in.GetClient(), in.GetNumber(), in.GetSession(), in.GetSince())
	}

	// The usual advice would be harmful here, because the same call would get another identity.
	cause := strings.Replace(status.Convert(err).Message(), sendAgain, "retry it only under this identity", 1)
	text := fmt.Sprintf("%s. To do that, %s. A call without this identity would be a second write.", cause, advice)

	info := &errdetails.ErrorInfo{Reason: "OUTCOME_UNKNOWN", Domain: "pbft", Metadata: fields}
	return retryError{error: withDetails(codes.DeadlineExceeded, text, info), retry: retry, unnamed: unnamed}
}
