package replica_test

import (
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/server/statemachine"
)

// reminderApp is the application of the sample 0.3-timers.tgz. The release ran this same code, so its behaviour
// must not change. Its operations are "set NAME UNIX-TIME", "cancel NAME" and "get NAME".
type reminderApp struct{}

func (a reminderApp) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	record := func(name []byte, status string) string {
		st.Put(name, []byte(status))
		statemachine.Emit(st, status, name)
		return status
	}
	for _, timer := range b.Timers {
		record(timer.Key, "fired")
	}
	for _, op := range b.Ops {
		switch words := strings.Fields(string(op.Data)); {
		case len(words) == 3 && words[0] == "set":
			seconds, err := strconv.ParseInt(words[2], 10, 64)
			if err != nil || statemachine.SetTimer(st, []byte(words[1]), seconds*1e6) != nil {
				r.AddString("ERROR cannot set the timer")
				continue
			}
			r.AddString(record([]byte(words[1]), "pending"))
		case len(words) == 2 && words[0] == "cancel":
			statemachine.CancelTimer(st, []byte(words[1]))
			r.AddString(record([]byte(words[1]), "cancelled"))
		default:
			result, _ := a.Read(op.Data, st, nil)
			r.Add(result)
		}
	}
}

func (reminderApp) Read(op []byte, st statemachine.View, b []byte) ([]byte, bool) {
	name, ok := strings.CutPrefix(string(op), "get ")
	status, _ := st.Get([]byte(name))
	return append(b, status...), ok
}
