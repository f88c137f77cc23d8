package offline

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// Converts reports whether a restore may change the application in this way. Both keep nothing but plain entries.
func Converts(from, to string) bool { return from == "kv" && to == rules.ProgramApp }

// convert turns an adopted store into a program's state, and returns what the operators must know before they vote.
func convert(e *execution.Engine, rulesVersion uint64) (warnings []string, err error) {
	spaces, err := e.ConvertStore()
	if err != nil {
		return nil, err
	}

	e.RecordConversion()

	if len(spaces) > 0 {
		warnings = append(warnings, fmt.Sprintf("the restore removes the spaces %q with their quotas, because a program "+
			"would not enforce them; only its own rules will protect those entries", spaces))
	}
	if rulesVersion < rules.ProgramWritesSince {
		warnings = append(warnings, fmt.Sprintf(`"pbft history" will lack the program's changes until the rules are raised; `+
			"to record them all, add --set rules_version=%d", rules.ProgramWritesSince))
	}
	warnings = append(warnings, "clients will need the right backup to get or list entries, or to ask for their history, "+
		"because that bypasses the program")
	return append(warnings, "the new cluster passes every write to a program, and refuses all until the administrators "+
		`have deployed one with "pbft program propose"; stop whatever sends the store's writes to a proxy first, `+
		"or the program would take them for its own operations"), nil
}
