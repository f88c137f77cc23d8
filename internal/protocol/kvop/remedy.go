package kvop

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// The results of earlier rules are frozen, and cannot say that a later version would accept the operation. Whoever
// passes such a result on adds that. Nothing in this file is replicated state.

// lacksJSON holds the beginnings of the errors that the rules before version 6 give for the JSON form.
var lacksJSON = []string{phrase.NeedsKey, phrase.UnknownCommand, phrase.LongKey}

// shortestKept is the length of the beginning that an idempotency key keeps of a longer result.
const shortestKept = 40

// Remedy returns what to do about a result that shows the cluster's rules to be too old for an operation, or a key to
// be outside the caller's spaces, and "" for any other. The beginning that an idempotency key keeps of it is enough.
func Remedy(op, result []byte) string {
	if remedy := SpaceRemedy(result); remedy != "" {
		return remedy
	}
	if !bytes.HasPrefix(result, []byte("ERROR ")) || !IsJSON(op) {
		return ""
	}

	const manual = "see docs/upgrade.md"
	if isKeptOf(phrase.BatchFull, result) {
		return "nothing has changed, so send the operation again, with a new idempotency key if it has one; " +
			"from rules_version 9 on, this happens only to results above 4 KiB"
	}
	if isIndexFull(result) {
		return "the keys of other clients may be the cause, which rules_version 9 prevents: " + manual
	}

	if !refusesForm(op, result) {
		return ""
	}

	// No version accepts an operation with a mistake, but one may know the form or the field that was refused.
	_, mistake := Parse(op)
	refuses := func(field string) bool { return bytes.HasPrefix(result, fmt.Appendf(nil, phrase.UnknownField, field)) }
	for _, e := range grammars {
		_, err := e.parse(op)
		getsFurther := takesForText(result) || slices.ContainsFunc(e.fields, refuses)
		if err == nil || (mistake != nil && getsFurther) {
			return fmt.Sprintf("the operation needs a cluster with rules_version %d or later, which brings %s: %s",
				e.since, e.adds, manual)
		}
	}

	// Earlier rules do not say that a null is the mistake.
	if errors.Is(mistake, errNull) && !isResultOf(mistake, result) {
		return mistake.Error()
	}
	return ""
}

// NeedsLaterRules reports whether op is valid, and its result shows that the cluster's rules are too old for it.
func NeedsLaterRules(op, result []byte) bool {
	_, err := Parse(op)
	return err == nil && refusesForm(op, result)
}

// refusesForm reports whether result is the answer of some version of the rules that cannot parse op.
func refusesForm(op, result []byte) bool {
	return takesForText(result) || slices.ContainsFunc(grammars, func(e edition) bool {
		_, err := e.parse(op)
		return err != nil && isResultOf(err, result)
	})
}

func takesForText(result []byte) bool {
	return slices.ContainsFunc(lacksJSON, func(text string) bool { return bytes.HasPrefix(result, []byte(text)) })
}

// isIndexFull reports whether a result refuses a step or an operation because too many keys are waiting to expire.
func isIndexFull(result []byte) bool { return refusesFor(phrase.TooManyExpiries, result) }

func isResultOf(err error, result []byte) bool { return isKeptOf("ERROR "+err.Error(), result) }

// isKeptOf reports whether a result is the given refusal, or what an idempotency key keeps of it.
func isKeptOf(refusal string, result []byte) bool {
	return len(result) >= min(len(refusal), shortestKept) && bytes.HasPrefix([]byte(refusal), result)
}
