package kvop

import (
	"bytes"
	"fmt"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol"
)

// SpaceRemedy returns what to do if a result refuses a write outside the caller's spaces, and "" otherwise. The frozen
// text of that refusal says only where to look.
func SpaceRemedy(result []byte) string {
	if !bytes.HasPrefix(result, []byte("ERROR ")) || !refusesFor(protocol.NotWriter, result) {
		return ""
	}
	return "begin the key with the prefix of a space that lists this client, which is usually north/ for a client such " +
		"as erp@north; an administrator's key writes in no space, and keys or locks that organisations share need a " +
		"shared one (see docs/spaces.md)"
}

// refusesFor reports whether a result refuses a step or an operation for the given reason.
func refusesFor(reason string, result []byte) bool {
	place := "ERROR "
	var step int
	if _, err := fmt.Sscanf(string(result), phrase.Step, &step); err == nil {
		place = fmt.Sprintf(phrase.Step+": ", step)
	}
	return isKeptOf(place+reason, result)
}
