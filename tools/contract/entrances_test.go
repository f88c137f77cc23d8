//go:build linux

package contract

import "context"

// entrances lists every way of sending a request.
var entrances = []entrance{
	// The manual teaches these, which name each write with an idempotency key.
	{name: "keyed-proxy-request", caller: viaProxy(postRequest)},
	{name: "keyed-proxy-v1-submit", caller: viaProxy(postJSON)},
	{name: "keyed-proxy-grpc", caller: viaProxy(callGRPC)},
	{name: "keyed-proxy-client-url", caller: viaProxy(postWithURL)},
	{name: "keyed-pbft-submit", caller: keyed(submitWithKey)},
	{name: "keyed-pbft-sign", caller: keyed(signWithKey)},
	{name: "keyed-go", caller: keyed(goLibrary.submitWithKey)},
	{name: "keyed-python", caller: keyed(pythonLibrary.submitWithKey)},
	{name: "keyed-typescript", caller: keyed(typeScriptLibrary.submitWithKey)},
	{name: "keyed-python-groups", caller: keyed(pythonLibrary.submitWithKey), groups: true},
	{name: "keyed-typescript-groups", caller: keyed(typeScriptLibrary.submitWithKey), groups: true},
	{name: "keyed-python-service", caller: keyed(pythonLibrary.submitWithKey), groups: true, service: true},
	{name: "keyed-typescript-service", caller: keyed(typeScriptLibrary.submitWithKey), groups: true, service: true},

	{name: "keyed-request", caller: atReplica(postRequest), noKeys: true},
	{name: "keyed-v1-submit", caller: atReplica(postJSON), noKeys: true},
	{name: "keyed-grpc", caller: atReplica(callGRPC), noKeys: true},
	{name: "keyed-client-url", caller: atReplica(postWithURL), noKeys: true},
	{name: "keyed-go-unsigned", caller: keyed(goLibrary.submitWithKey), noKeys: true},

	// The rest rely on numbers and sessions. POST /request has no field for a signature, so a cluster with keys offers
	// it only through the proxy.
	{name: "request", caller: plain{post: postRequest}, noKeys: true},
	{name: "v1-submit", caller: plain{post: postJSON}},
	{name: "v1-submit-sessions", caller: plain{post: postJSON, sessions: true}},
	{name: "v1-submit-unsigned", caller: plain{post: postJSON, sessions: true}, noKeys: true},
	{name: "grpc", caller: plain{post: callGRPC, sessions: true}},
	{name: "proxy-request", caller: plain{post: postRequest, proxied: true}},
	{name: "proxy-v1-submit", caller: plain{post: postJSON, proxied: true, sessions: true}},
	{name: "proxy-grpc", caller: plain{post: callGRPC, proxied: true, sessions: true}},
	{name: "pbft-submit", caller: submitCommand{}},
	{name: "pbft-submit-number", caller: submitCommand{ownNumbers: true}},
	{name: "pbft-sign", caller: signCommand{}},
	{name: "go", caller: goLibrary},
	{name: "python", caller: pythonLibrary},
	{name: "typescript", caller: typeScriptLibrary},
	{name: "python-groups", caller: pythonLibrary, groups: true},
	{name: "typescript-groups", caller: typeScriptLibrary, groups: true},
	{name: "python-service", caller: pythonLibrary, groups: true, service: true},
	{name: "typescript-service", caller: typeScriptLibrary, groups: true, service: true},

	{name: "client-url", caller: plain{post: postWithURL}, noKeys: true},
	{name: "proxy-client-url", caller: plain{post: postWithURL, proxied: true}},
	{name: "look-up", caller: plain{post: lookUpFirst, sessions: true}, noKeys: true},
	{name: "proxy-look-up", caller: plain{post: lookUpFirst, proxied: true, sessions: true}},

	{name: "automatic-request", caller: automatic{post: postRequest}, noKeys: true},
	{name: "automatic-v1-submit", caller: automatic{post: postJSON}, noKeys: true},
	{name: "automatic-grpc", caller: automatic{post: callGRPC}, noKeys: true},
	{name: "automatic-client-url", caller: automatic{post: postWithURL}, noKeys: true},
	{name: "proxy-automatic-request", caller: automatic{post: postRequest, proxied: true}},
	{name: "proxy-automatic-v1-submit", caller: automatic{post: postJSON, proxied: true}},
	{name: "proxy-automatic-grpc", caller: automatic{post: callGRPC, proxied: true}},
	{name: "proxy-automatic-client-url", caller: automatic{post: postWithURL, proxied: true}},
}

// An entrance is a way of sending a request.
type entrance struct {
	name    string
	caller  caller
	noKeys  bool
	groups  bool // groups is set if a library is to group its writes.
	service bool // service is set if it is also to move to other client ids.
}

func (e entrance) isKeyed() bool {
	_, ok := e.caller.(keyed)
	return ok
}

// A caller uses an entrance as the manual and the error messages say. It crashes as soon as its context ends.
type caller interface {
	// prepare sends nothing. Its answer is unknown, with a request that the job can store to survive a crash.
	prepare(ctx context.Context, j *job) answer
	// send sends the job's stored request, or makes a new call if there is none.
	send(ctx context.Context, j *job) answer
}

// A verdict is what an answer claims about a request.
type verdict string

const (
	executed verdict = "executed"
	never    verdict = "never"   // It has not been executed and never will be, so the job should start afresh.
	unknown  verdict = "unknown" // The job should send the same request again.
	failed   verdict = "failed"  // The answer gives neither an outcome nor a way to get one.
)

// An answer is what a job learns from one call.
type answer struct {
	Verdict verdict
	Result  string
	Request string // Request holds all that a retry needs, in a form that only the caller understands.
	Message string

	refused  bool // refused is set if the call has failed because the application has refused the executed operation.
	repeated bool // repeated is set if an earlier call with the same idempotency key has executed the operation.
	reused   bool // reused is set if the call has failed because its idempotency key belongs to another operation.

	invitesRepeat bool // invitesRepeat is set if curl --retry would send the same call again.

	exitCode int          // exitCode is that of a command.
	body     responseBody // body is the response to a JSON or gRPC call.
	broken   bool         // broken is set if the connection gave no answer from the server.
	traced   bool         // traced is set if the answer accounts for a call without a number.
}

func failure(err error) answer { return answer{Verdict: failed, Message: err.Error()} }
