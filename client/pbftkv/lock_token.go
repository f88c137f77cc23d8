package pbftkv

import (
	"crypto/rand"
	"regexp"
)

// A token consists of a label, a colon, and two random parts, of which the first is the same in all tokens of one
// waiter. The label tells people who holds a lock, and decides nothing. Other programs' tokens may have any form.

const maxLabel = 64

var (
	notInLabels = regexp.MustCompile(`[^A-Za-z0-9._@/-]`)
	labelled    = regexp.MustCompile(`^([A-Za-z0-9._@/-]{1,64}):`)
)

// newPrefix returns the beginning of a new waiter's tokens.
func newPrefix(clientID string) string {
	random := rand.Text() + "-"
	if clientID == "" {
		return random
	}

	label := notInLabels.ReplaceAllString(clientID, "_")
	return label[:min(len(label), maxLabel)] + ":" + random
}

// labelOf returns the label of a token, or "" if it has none.
func labelOf(token []byte) string {
	if match := labelled.FindSubmatch(token); match != nil {
		return string(match[1])
	}
	return ""
}
