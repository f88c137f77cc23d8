package request

import (
	"bytes"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// A request of KindRead changes nothing, and has the status OK whether or not the application answers it. A refusal is
// therefore part of the result, where replies and receipts authenticate it like any value (docs/internals/encoding.md).

// HasRead reports whether a group has a request of KindRead.
func HasRead(g *GroupView) bool {
	var r Request
	for cur := g.Cursor(); cur.Next(&r); {
		if r.Kind == KindRead {
			return true
		}
	}
	return false
}

// A Verdict says what has become of an ordered read.
type Verdict uint8

// Values of Verdict.
const (
	// Answered means that the result is the application's answer.
	Answered Verdict = iota
	// Writes means that the operation would change the state.
	Writes
	// Again means that the batch had no room for the read, which should be ordered again under a new number.
	Again
	// Unsupported means that the application does not tell reads from writes, in any batch of this epoch.
	Unsupported
)

// readPrefix begins every result of an ordered read that is not simply the application's answer.
const readPrefix = phrase.ReadPrefix

// verdictTexts holds what follows readPrefix. The texts are replicated state. That of Answered precedes an answer that
// itself begins with readPrefix, so that no value can pass for a refusal.
var verdictTexts = [...]string{
	Answered:    "=",
	Writes:      phrase.ReadWrites,
	Again:       phrase.ReadAgain,
	Unsupported: phrase.ReadUnsupported,
}

// AppendReadResult appends the result of an ordered read to b. The answer counts only if the verdict is Answered.
func AppendReadResult(b, answer []byte, v Verdict) []byte {
	if v != Answered {
		return append(append(b, readPrefix...), verdictTexts[v]...)
	}

	if bytes.HasPrefix(answer, []byte(readPrefix)) {
		b = append(append(b, readPrefix...), verdictTexts[Answered]...)
	}
	return append(b, answer...)
}

// ParseReadResult is the inverse of AppendReadResult. The answer aliases the result.
func ParseReadResult(result []byte) (answer []byte, v Verdict) {
	text, marked := bytes.CutPrefix(result, []byte(readPrefix))
	if !marked {
		return result, Answered
	}
	if answer, escaped := bytes.CutPrefix(text, []byte(verdictTexts[Answered])); escaped {
		return answer, Answered
	}

	switch string(text) {
	case verdictTexts[Again]:
		return nil, Again
	case verdictTexts[Unsupported]:
		return nil, Unsupported
	default: // Of all verdicts, only this one never makes a client send the operation again.
		return nil, Writes
	}
}

// A client that cannot order a read as a read can still ask whether the operation writes. The question travels as an
// unordered read, so it needs no message of its own, and its answer is confirmed like any other.

// questionPrefix precedes the operation in such a question.
const questionPrefix = "\x00pbft: does this write? "

// AskIfWrites returns an operation for an unordered read, which asks whether op would change the state.
func AskIfWrites(op []byte) []byte { return append([]byte(questionPrefix), op...) }

// AskedAbout is the inverse of AskIfWrites. It reports false for any other operation.
func AskedAbout(question []byte) (op []byte, ok bool) {
	return bytes.CutPrefix(question, []byte(questionPrefix))
}

// SaysWrites reports whether the answer to AskIfWrites is yes. Any other answer leaves the question open.
func SaysWrites(answer []byte) bool { return string(answer) == readPrefix+verdictTexts[Writes] }
