package clusterview

import (
	"errors"
	"strings"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Remedy returns the end of the voters' refusals, which is the command that adds a missing right. It returns "" unless
// f+1 of them recommend the same one, because an administrator may run it. errs holds each replica's error.
func Remedy(voters quorum.Voters, errs map[int]error) string {
	var tally quorum.Tally[string]
	for i := range voters.All() {
		if !errors.Is(errs[i], ErrDenied) {
			continue
		}
		if _, command, ok := strings.Cut(errs[i].Error(), phrase.AddRight); ok && voters.Vouch(tally.Add(i, command)) {
			return phrase.AddRight + command
		}
	}
	return ""
}
