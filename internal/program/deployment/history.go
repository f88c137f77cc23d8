package deployment

import (
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// An Activation says that a program became active.
type Activation struct {
	Name     string // Name is the SHA-256 of the source, in hexadecimal.
	Language uint64
}

// A History collects the programs that have been active, from the acts of the audit trail.
type History struct {
	activations []Activation
	approved    uint64 // the language of the latest approval, which only that act records
}

// Add takes the kind and the changes of the next act.
func (h *History) Add(kind string, changes []request.Difference) {
	after := map[string]string{}
	for _, change := range changes {
		after[change.Name] = change.After
	}

	switch {
	case kind == request.ActProgram:
		h.approved, _ = strconv.ParseUint(after[request.ChangeLanguage], 10, 64) // The engine writes only numbers.
	case kind == request.ActActivation && after[request.ChangeOutcome] == request.OutcomeActivated:
		h.Activate(Activation{Name: after[request.ChangeProgram], Language: h.approved})
	}
}

// Activate records the next activation.
func (h *History) Activate(a Activation) { h.activations = append(h.activations, a) }

// Active returns the latest activation, or the zero value if there is none.
func (h *History) Active() Activation {
	if len(h.activations) == 0 {
		return Activation{}
	}
	return h.activations[len(h.activations)-1]
}

// Replaced returns up to limit activations before the latest one, newest first.
func (h *History) Replaced(limit int) []Activation {
	end := max(len(h.activations)-1, 0)
	replaced := slices.Clone(h.activations[max(end-limit, 0):end])
	slices.Reverse(replaced)
	return replaced
}

// LanguageOf returns the language in which the named program last ran, and reports whether it has ever been active.
func (h *History) LanguageOf(name string) (language uint64, ok bool) {
	for _, a := range slices.Backward(h.activations) {
		if a.Name == name {
			return a.Language, true
		}
	}
	return 0, false
}

// LanguageFor chooses the language in which to deploy the named program, unless its author has chosen one. A program
// that has been active keeps its own, so that a rollback restores its behaviour. Any other gets the cluster's.
func (h *History) LanguageFor(name string, appVersion uint64) uint64 {
	if language, ok := h.LanguageOf(name); ok {
		return language
	}
	return appVersion
}
