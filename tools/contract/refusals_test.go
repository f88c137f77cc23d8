//go:build linux

package contract

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// alarming is a stored value that looks like a refusal.
const alarming = "ERROR is only a word in this note"

// A verdictOfTheStore is what the store makes of an operation that changes nothing.
type verdictOfTheStore struct {
	op, result string // result is the beginning of the result.
	refused    bool
	isRead     bool
}

var verdictsOfTheStore = []verdictOfTheStore{
	{op: "get note", result: alarming, isRead: true},
	{op: "get nothing", result: "NOT_FOUND", isRead: true},
	{op: "delete nothing", result: "NOT_FOUND"},
	{op: "get two keys", result: "ERROR get takes", refused: true},
	{
		op:     `{"op":"atomic","conditions":[{"key":"note","exists":false}]}`,
		result: `{"status":"MISMATCH"`, refused: true, isRead: true,
	},
	{op: "cas note old new", result: "MISMATCH " + alarming, refused: true},
}

func TestARefusalIsAnErrorAtEveryEntrance(t *testing.T) {
	t.Run("keys", func(t *testing.T) { current().testRefusals(t, false) })
	t.Run("no-keys", func(t *testing.T) { current().testRefusals(t, true) })
}

func TestARefusalKeepsItsResultDuringAnUpgrade(t *testing.T) {
	t.Run("released-clients", func(t *testing.T) { mix{replicas: *source, clients: *release}.testRefusals(t, false) })
	t.Run("released-replicas", func(t *testing.T) { mix{replicas: *release, clients: *source}.testRefusals(t, false) })
}

func (m mix) testRefusals(t *testing.T, noKeys bool) {
	l := newLab(t, m, cluster.Options{App: "kv", NoKeys: noKeys})
	l.write("put note " + alarming)

	for _, e := range entrances {
		if e.noKeys == noKeys {
			l.addJobs(e, 1)
		}
	}
	for _, want := range verdictsOfTheStore {
		l.each(func(j *job) { j.writeAndRepeat(want) })
	}

	if !noKeys {
		l.presentKey()
	}
	for _, want := range verdictsOfTheStore {
		if want.isRead {
			l.readEverywhere(want.op, callTimeout, maxCalls, func(r reader, a answer) { l.expect("read at "+r.name, a, want) })
		}
	}
}

// writeAndRepeat has an operation executed, and then sends the same request again.
func (j *job) writeAndRepeat(want verdictOfTheStore) {
	j.op = want.op
	j.stored = ""
	j.prepare()

	// The jobs that have a session begin with the same number, and a library may have moved to a used one.
	a := j.insist()
	for a.Verdict == never && j.calls < maxCalls {
		j.prepare()
		a = j.insist()
	}
	j.lab.expect(j.entrance.name, a, want)

	again := j.insist()
	j.lab.expect("repeat at "+j.entrance.name, again, want)
	if j.entrance.isKeyed() && (a.repeated || !again.repeated) {
		j.lab.t.Errorf("%s, %q: only the second of these must be a repeat:\n%+v\n%+v", j.entrance.name, j.op, a, again)
	}
}

// expect checks an answer. Beside a release, it is enough that no success is taken for a refusal.
func (l *lab) expect(where string, a answer, want verdictOfTheStore) {
	isMisjudged := a.refused != want.refused && (a.refused || !l.mix.isMixed())
	if a.Verdict != executed || !strings.HasPrefix(a.Result, want.result) || isMisjudged {
		l.t.Errorf("%s: got %+v, want %+v", where, a, want)
	}
}
