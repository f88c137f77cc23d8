package idempotency

import (
	"bytes"
	"unicode/utf8"
)

// This file holds what every entrance says about a repeat, and about a result that is gone. None of it is replicated
// state.

// These texts explain an answer that a caller could otherwise misread.
const (
	// ExplainGone is for a result of which only the digest is left.
	ExplainGone = "the write was executed, but its result is gone, so the replicas cannot say whether the application " +
		"accepted it; check the application's state before you send it as a new write"

	// ExplainBeginning is for a result whose beginning is left too.
	ExplainBeginning = "the write was executed, but its result is gone, apart from the beginning"

	// ExplainReplayed is for a repeat whose result is an error, the cause of which may have been removed since.
	ExplainReplayed = "this error is repeated from the first call with this idempotency key; to try again, use a new key"
)

// restIsGone keeps the beginning of an error from passing for all of it.
const restIsGone = "... [the rest of this result is gone]"

// IsError reports whether a result, or its beginning, says that the application has refused the operation.
func IsError(result []byte) bool { return bytes.HasPrefix(result, []byte("ERROR")) }

// Abridged returns what stands in for a result of which only the beginning is left. Callers recognise a refusal by the
// start of the result, so an error has to appear there. Any other beginning would pass for data, so it gives nil.
func Abridged(beginning []byte) []byte {
	if !IsError(beginning) {
		return nil
	}
	return append(bytes.Clone(WholeCharacters(beginning)), restIsGone...)
}

// WholeCharacters returns the beginning of a text without a last character that was cut in two. It leaves bytes that
// are not text as they are.
func WholeCharacters(beginning []byte) []byte {
	for end := len(beginning) - 1; end >= max(len(beginning)-utf8.UTFMax, 0); end-- {
		if !utf8.FullRune(beginning[end:]) && utf8.Valid(beginning[:end]) {
			return beginning[:end]
		}
	}
	return beginning
}
