//go:build linux

package contract

import "context"

// entrances lists every way of sending a request.
var entrances = []entrance{
	// The original API has no field for a signature, so a cluster with keys offers it only through the proxy.
	{name: "request", caller: plain{post: postOriginal}, noKeys: true},
	{name: "v1-submit", caller: plain{post: postJSON}},
	{name: "v1-submit-sessions", caller: plain{post: postJSON, sessions: true}},
	{name: "v1-submit-unsigned", caller: plain{post: postJSON, sessions: true}, noKeys: true},
	{name: "grpc", caller: plain{post: callGRPC, sessions: true}},
	{name: "proxy-request", caller: plain{post: postOriginal, proxied: true}},
	{name: "proxy-v1-submit", caller: plain{post: postJSON, proxied: true, sessions: true}},
	{name: "proxy-grpc", caller: plain{post: callGRPC, proxied: true, sessions: true}},
	{name: "pbft-submit", caller: submitCommand{}},
	{name: "pbft-submit-number", caller: submitCommand{ownNumbers: true}},
	{name: "pbft-sign", caller: signCommand{}},
	{name: "go", caller: library("go")},
	{name: "python", caller: library("python")},
	{name: "typescript", caller: library("typescript")},

	{name: "client-url", caller: plain{post: postWithURL}, noKeys: true},
	{name: "proxy-client-url", caller: plain{post: postWithURL, proxied: true}},
	{name: "look-up", caller: plain{post: lookUpFirst, sessions: true}, noKeys: true},
	{name: "proxy-look-up", caller: plain{post: lookUpFirst, proxied: true, sessions: true}},

	{name: "automatic-request", caller: automatic{post: postOriginal}, noKeys: true},
	{name: "automatic-v1-submit", caller: automatic{post: postJSON}, noKeys: true},
	{name: "automatic-grpc", caller: automatic{post: callGRPC}, noKeys: true},
	{name: "automatic-client-url", caller: automatic{post: postWithURL}, noKeys: true},
	{name: "proxy-automatic-request", caller: automatic{post: postOriginal, proxied: true}},
	{name: "proxy-automatic-v1-submit", caller: automatic{post: postJSON, proxied: true}},
	{name: "proxy-automatic-grpc", caller: automatic{post: callGRPC, proxied: true}},
	{name: "proxy-automatic-client-url", caller: automatic{post: postWithURL, proxied: true}},
}

// An entrance is a way of sending a request.
type entrance struct {
	name   string
	caller caller
	noKeys bool
}

// A caller uses an entrance as the manual and the error messages say. It keeps nothing between calls, and crashes as
// soon as its context ends.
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

	body   responseBody // body is the response to a JSON call.
	broken bool         // broken is set if the connection gave no answer from the server.
	traced bool         // traced is set if the answer accounts for a call without a number.
}

func failure(err error) answer { return answer{Verdict: failed, Message: err.Error()} }
