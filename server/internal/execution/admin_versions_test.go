package execution

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/statemachine"
)

// rejoinsAt submits a request for replica 2 to rejoin, under a primary whose clock shows wallUS, and reports
// whether it took effect.
func (l *lab) rejoinsAt(wallUS int64) bool {
	number := l.LatestEpoch().Incarnation(2).Number + 1
	l.timeUS = max(l.timeUS+1, wallUS)
	b := message.NewBatch(l.cfg.Cluster, message.Header{N: l.lastN + 1, WallUS: wallUS},
		[]request.GroupView{rejoinOf(l.t, 2, 2, number, 77)})
	l.Execute(&consensus.Exec{N: b.Header.N, TimeUS: l.timeUS, Digest: b.Digest, Batch: b})
	return l.LatestEpoch().Incarnation(2).Number == number
}

func TestVersion1LetsAReplicaRejoinAfterTheClocksWereSetBack(t *testing.T) {
	const right, ahead = 10_000 * testPause, 20_000 * testPause
	steps := []struct {
		what   string
		wallUS int64
		want   [2]bool // indexed by the version of the rules
	}{
		{"while the clocks are ahead", ahead, [2]bool{true, true}},
		{"after they were set back", right, [2]bool{false, true}},
		{"within the pause", right + testPause - 1, [2]bool{false, false}},
		{"under a primary that lies about its clock", right - 7*testPause, [2]bool{false, false}},
		{"after the pause", right + testPause, [2]bool{false, true}},
	}
	for version := range uint64(2) {
		l := newLab(t, &echo{}, func(c *Config) { epochConfig(c); c.RulesVersion = version })
		for _, s := range steps {
			if got := l.rejoinsAt(s.wallUS); got != s.want[version] {
				t.Errorf("version %d, %s: rejoinsAt = %v, want the opposite", version, s.what, got)
			}
		}
	}
}

// versionTeller supports version 1, and answers with the version under which it is called.
type versionTeller struct{}

func (versionTeller) MaxVersion() uint64 { return 1 }

func (versionTeller) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		r.AddString(fmt.Sprint(b.Version, statemachine.VersionOf(st)))
	}
}

func (versionTeller) Read(_ []byte, st statemachine.View, b []byte) ([]byte, bool) {
	return fmt.Append(b, statemachine.VersionOf(st)), true
}

// raise orders a change of the versions in a cluster of memberConfig, and returns the boundary.
func raise(t *testing.T, v rules.Versions) (a *authority, boundary uint64) {
	t.Helper()
	a = &authority{lab: newLab(t, versionTeller{}, func(c *Config) {
		memberConfig(c)
		first := c.Params
		c.Settle = func(settings []byte) (message.Params, error) {
			p, v := first, rules.VersionsOf(settings)
			p.RulesVersion, p.AppVersion, p.ConfigDigest = v.Rules, v.App, c.Cluster.ValueDigest(settings)
			return p, nil
		}
	})}
	result, next := a.change(a.SettingsDigest(), string(rules.KeepNewer(crypto.AppendU32(nil, 0), v, 1)))
	if next == nil {
		t.Fatal(result)
	}
	return a, next.Boundary
}

func TestTheApplicationsVersionChangesAtTheBoundary(t *testing.T) {
	a, boundary := raise(t, rules.Versions{Rules: 1, App: 1})
	a.runTo(boundary - 1)
	for _, want := range []string{"0", "1"} {
		if got, ok := a.Answer(nil); !ok || string(got) != want {
			t.Errorf("a read after batch %d sees version %q, want %s", a.lastN, got, want)
		}
		a.number++
		out := a.runTo(a.lastN+1, signedBy(t, 0, "admin", request.KindOperation, a.number, []byte("x")))
		if got := string(out.Blocks[0].Results[0].Value); got != want+" "+want {
			t.Errorf("batch %d sees the versions %q, want %s", a.lastN, got, want)
		}
	}
}

func TestNothingIsReadUnderAnUnsupportedVersion(t *testing.T) {
	for name, v := range map[string]rules.Versions{
		"app_version": {Rules: 1, App: 2}, "rules_version": {Rules: rules.Latest + 1},
	} {
		a, boundary := raise(t, v)
		a.runTo(boundary - 1)
		if a.CheckVersions() != nil {
			t.Errorf("%s: the version applies before the boundary", name)
		}
		a.runTo(boundary)
		if err := a.CheckVersions(); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: CheckVersions returns %v, want an error that names the setting", name, err)
		}
		if got, ok := a.Answer(nil); ok {
			t.Errorf("%s: a read returns %q, want no answer", name, got)
		}
	}
}
