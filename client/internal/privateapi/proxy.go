package privateapi

import (
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/status"
)

// A proxy serves no status, but a client behind it has to know whether the cluster runs a program: it must then read
// the entries directly, and send none of the store's operations. The proxy's refusal of the status says so.

const applicationField = "application"

// WithApplication adds the name of the cluster's application to a gRPC status.
func WithApplication(refusal error, name string) error {
	info := &errdetails.ErrorInfo{Reason: "PROXY", Domain: "pbft", Metadata: map[string]string{applicationField: name}}
	detailed, err := status.Convert(refusal).WithDetails(info)
	if err != nil {
		return refusal
	}
	return detailed.Err()
}

// ApplicationIn returns the name that WithApplication has added, or "".
func ApplicationIn(refusal error) string {
	for _, detail := range status.Convert(refusal).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.GetMetadata()[applicationField]
		}
	}
	return ""
}
