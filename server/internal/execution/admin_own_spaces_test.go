package execution

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/testing/stubprogram"
	"github.com/pbft-go/pbft/server/statemachine"
)

const foundersSpaces = "east/ @east; north/ @north; south/ @south"

// storeSettings returns the settings of a store with own spaces. The administrator with key i belongs to the ith of
// the names, unless that is "-". more has further names and values.
func storeSettings(names string, more ...string) []byte {
	values := append([]string{"rules_version", "10", "state_machine", "kv", "max_state_bytes", "1 MiB"}, more...)
	owners := rules.Owners{}
	for i, name := range strings.Fields(names) {
		if key := keyOfClient(i); name != "-" {
			values = append(values, fmt.Sprintf("admins[%d]", i), crypto.FormatPublicKey(key[:]))
			owners[crypto.FormatPublicKey(key[:])] = name
		}
	}
	values = append(values, rules.OrganisationsName, owners.String(), rules.OwnSpacesName, "1 KiB")

	b := crypto.AppendU32(nil, uint32(len(values)/2))
	for _, text := range values {
		b = crypto.AppendString(b, text)
	}
	return b
}

// jointStore makes north, south and east the founders of a store.
func jointStore(c *Config) {
	epochConfig(c)
	withQuorum(c)
	c.RulesVersion, c.MaxClients, c.MaxCachedResult = rules.OwnSpacesSince, 4*AdminIDs, 500
	c.Agreed = storeSettings("north south east")
	c.Settle = func([]byte) (message.Params, error) { return c.Params, nil }
}

// tenants runs the requests of a joint store's administrators and clients.
type tenants struct {
	council
	engine *Engine
}

func tenantsOf(t *testing.T, l *lab) *tenants {
	run := func(groups ...request.GroupView) *Output { return l.runTo(l.lastN+1, groups...) }
	return &tenants{council{t: t, run: run, number: l.lastN}, l.Engine}
}

// vote has north's administrator ask for an operation, and south's approve it if that is needed.
func (c *tenants) vote(op []byte) string {
	result := c.ask(0, op)
	if _, _, _, waits := rules.WaitingFor(result); waits {
		return c.approve(1, result)
	}
	return result
}

func (c *tenants) reorganise(leaves, names string) string {
	change := request.Change{From: c.engine.SettingsDigest(), Settings: storeSettings(names)}
	return c.vote(request.Note{Organisation: leaves}.Wrap(change.AppendOp(nil)))
}

// hire has an administrator grant a client, whose key is 10 more than its own.
func (c *tenants) hire(admin int, name string) {
	c.t.Helper()
	if got := c.grant(admin, grantFor(name, 10+admin, request.RightSubmit, 1)); got != "granted" {
		c.t.Fatalf("the grant of %s got %q", name, got)
	}
}

// writes reports whether the client that an administrator has hired can put a key.
func (c *tenants) writes(admin int, name, key string) bool {
	c.number++
	out := c.run(signedBy(c.t, 10+admin, name, request.KindOperation, c.number, []byte("put "+key+" x")))
	return len(out.Blocks) == 1 && string(out.Blocks[0].Results[0].Value) == "OK"
}

func wantSpaces(t *testing.T, when string, list statemachine.Spaces, want string) {
	t.Helper()
	var got []string
	for _, s := range list {
		got = append(got, s.Prefix+" "+strings.Join(tenancy.OpOf(s).Writers, ","))
	}
	if strings.Join(got, "; ") != want {
		t.Errorf("%s, the spaces are %q, want %q", when, got, want)
	}
}

func TestNoRequestGetsAheadOfTheFoundersSpaces(t *testing.T) {
	l := newLab(t, newKV(), jointStore)
	wantSpaces(t, "before the first batch", l.FirstSpaces(), foundersSpaces)
	overlapping := request.ConfigOp{Space: &request.Space{Prefix: "n", Writers: []string{"a"}}}
	if l.Rehearse(&overlapping, keyOfClient(0), 0).Rejection == nil {
		t.Error("a dry run overlooks the spaces")
	}

	// Only an administrator can reach the first batch, and a client only the one after its grant.
	out := l.exec(signedBy(t, 1, request.AdminID(keyOfClient(1)), request.KindOperation, 1, []byte("put north/k x")))
	if got := string(out.Blocks[0].Results[0].Value); got != "ERROR "+statemachine.ErrNotWriter.Error() {
		t.Errorf("south's administrator got %q in the first batch", got)
	}
	wantSpaces(t, "after the first batch", append(l.spaces(), l.FirstSpaces()...), foundersSpaces)

	c := tenantsOf(t, l)
	c.hire(1, "erp@south")
	if c.writes(1, "erp@south", "north/k") || c.writes(1, "erp@south", "k") || !c.writes(1, "erp@south", "south/k") {
		t.Error("south's client is not confined to its space")
	}
	if act := l.storedAct(2); act.Kind != request.ActSpace || act.Batch != 1 || act.Changes[1].After != `"@east"` {
		t.Errorf("the act after the founding is %+v, want the first space", act)
	}
}

func TestRemovedSpacesDoNotComeBack(t *testing.T) {
	l := newLab(t, newKV(), jointStore)
	c := tenantsOf(t, l)
	for _, prefix := range []string{"east/", "north/", "south/"} {
		c.vote(spaceOp(prefix, 0))
	}
	wantSpaces(t, "after their removal", l.nextSpaces(), "")

	c.reorganise("", "north south east west")
	wantSpaces(t, "after a newcomer", l.nextSpaces(), "")
}

func TestTheSpacesSurviveARestartAndAStateTransfer(t *testing.T) {
	const stop = 8
	cfg := labConfig()
	cfg.SaveBytes = 1
	cfg.Self = 3
	jointStore(&cfg)

	h := newHost(t, cfg, newKV)
	runOn := func(e *Engine, execute func(*consensus.Exec) *Output) *tenants {
		return &tenants{council{t: t, number: e.lastN, run: func(groups ...request.GroupView) *Output {
			n := e.lastN + 1
			b := message.NewBatch(cfg.Cluster, message.Header{N: n}, groups)
			return execute(&consensus.Exec{N: n, TimeUS: int64(n), Digest: b.Digest, Batch: b, Checkpoint: n%4 == 0})
		}}, e}
	}
	c := runOn(h.Engine, h.execute)
	c.hire(1, "erp@south")
	for h.lastN < stop {
		c.run()
		h.settle()
	}

	fetched, err := New(cfg, newKV())
	if err != nil {
		t.Fatal(err)
	}
	r := newRing(t, 0, 0, puts)
	r.engines = []*Engine{h.Engine, h.Engine, h.Engine, fetched}
	r.install(stop)

	restarted, _, err := Open(h.cfg, newKV(), h.db)
	if err != nil {
		t.Fatal(err)
	}

	for i, e := range []*Engine{h.Engine, restarted, fetched} {
		c := runOn(e, e.Execute)
		if c.writes(1, "erp@south", "north/k") || !c.writes(1, "erp@south", "south/k") {
			t.Errorf("engine %d does not confine south's client to its space", i)
		}
		c.run()
		c.run()
		e.finishCheckpoint()
		if *e.CheckpointState(stop + 4) != *h.CheckpointState(stop + 4) {
			t.Errorf("engine %d has another state", i)
		}
	}
}

func TestTheSpacesFollowASealAndARestore(t *testing.T) {
	after := storeSettings("nord south - west", "epoch", "1")
	for used, want := range map[bool]string{
		true:  "east/ @none; north/ @nord,@north; south/ @south; west/ @west",
		false: "east/ @none; north/ @nord; south/ @south; west/ @west",
	} {
		l := newLab(t, newKV(), jointStore)
		if used {
			tenantsOf(t, l).hire(0, "erp@north")
		}
		for l.lastN < 4 { // Null batches lead to a checkpoint, without counting as the cluster's first.
			l.Execute(&consensus.Exec{N: l.lastN + 1, Checkpoint: l.lastN == 3})
		}
		l.finishCheckpoint()

		restored := restoredFrom(l, newKV(), func(c *Config) { jointStore(c); c.Agreed, c.Epoch = after, 1 })
		restored.RecordRestore(l.cfg.Cluster, l.cfg.Agreed)
		l.RecordSeal(after)
		l.LeaveEpochs(1, crypto.Digest{7})

		for name, next := range map[string]*lab{"restore": restored, "seal": l} {
			next.exec()
			wantSpaces(t, fmt.Sprintf("after a %s (used: %t)", name, used), next.spaces(), want)
		}
	}
}

func TestAnImportedStoreBeginsWithoutSpaces(t *testing.T) {
	l := newLab(t, newKV(), func(c *Config) {
		jointStore(c)
		c.Agreed, c.Epoch = storeSettings("north south east", "epoch", "1"), 1
	})
	l.exec()
	wantSpaces(t, "after an import", l.nextSpaces(), "")
}

func TestTheSpacesFollowTheProposalThatChangesTheOrganisations(t *testing.T) {
	l := newLab(t, newKV(), jointStore)
	c := tenantsOf(t, l)
	c.hire(0, "erp@north")

	c.reorganise("", "north south east west")
	wantSpaces(t, "after west has joined", l.spaces(), foundersSpaces+"; west/ @west")
	acts, _ := l.pair(trailKey)
	if change, space := l.storedAct(acts-1), l.storedAct(acts); space.Kind != request.ActSpace ||
		space.Proposal != change.Proposal {
		t.Errorf("the last act is %+v, want the space under the change's proposal", space)
	}

	c.reorganise("west", "nord south east")
	wantSpaces(t, "after a renaming and a removal", l.spaces(),
		"east/ @east; north/ @nord,@north; south/ @south; west/ @none")
	if !c.writes(0, "erp@north", "north/k") {
		t.Error("the renamed organisation's client has lost its space")
	}

	// The results are replicated state, so they are spelled out.
	want := func(got, result string) {
		t.Helper()
		if got != result {
			t.Errorf("got %q, want %q", got, result)
		}
	}
	want(c.reorganise("", "nord south east - west"), `ERROR the organisation west cannot get the space "west/", `+
		`because that overlaps the space "west/"; choose another name, remove a space first, or set own_spaces=off`)
	want(c.vote(spaceOp("w/", 1, "@west")), `ERROR the writer "@west" stands for the clients of an organisation, `+
		`but none has that ending: "pbft org list" shows the organisations`)
	want(c.vote(spaceOp("n/", 1, "@north")), "space set")
}

func TestTheSpacesOutlastSettingsThatNameNobody(t *testing.T) {
	l := newLab(t, newKV(), jointStore)
	c := tenantsOf(t, l)
	c.reorganise("", "")
	wantSpaces(t, "without names", l.spaces(), foundersSpaces)

	c.reorganise("", "south north east")
	wantSpaces(t, "with swapped names", l.spaces(), "east/ @east; north/ @south; south/ @north")
}

func TestAProposedSpaceDoesNotOutliveTheNamesThatItLists(t *testing.T) {
	for _, recovers := range []bool{false, true} {
		l := newLab(t, newKV(), jointStore)
		c := tenantsOf(t, l)
		proposals := map[string]string{
			c.ask(0, spaceOp("shared/", 1, "@north")): "is void",
			c.ask(0, spaceOp("south/", 1, "erp")):     "is void",
			c.ask(0, spaceOp("other/", 1, "@east")):   "space set",
		}

		if recovers {
			l.RecordSeal(storeSettings("south north east"))
		} else {
			c.reorganise("", "south north east")
		}
		if l.clients.Register().Changed {
			t.Error("the proposals have not been stored")
		}

		for proposal, want := range proposals {
			if got := c.approve(1, proposal); !strings.Contains(got, want) {
				t.Errorf("after a swap of names (recovery: %t), an approval got %q, want %q", recovers, got, want)
			}
		}
	}
}

func TestTheRaiseNeitherCreatesNorOpensASpace(t *testing.T) {
	l := newLab(t, newKV(), func(c *Config) {
		jointStore(c)
		c.RulesVersion, c.Agreed = 9, settingsOf("rules_version 9")
	})
	c := tenantsOf(t, l)
	c.vote(spaceOp("n/", 100, "@north"))

	change := request.Change{From: l.SettingsDigest(), Settings: storeSettings("north south east")}
	if got := c.vote(change.AppendOp(nil)); !strings.HasPrefix(got, "ERROR") {
		t.Errorf("version 9 answers a change that has own_spaces with %q", got)
	}

	l.cfg.RulesVersion, l.cfg.Agreed = rules.OwnSpacesSince, storeSettings("north south east")
	c.hire(0, "erp@north")
	wantSpaces(t, "after the raise", l.nextSpaces(), "n/ @north")
	if c.writes(0, "erp@north", "n/k") {
		t.Error("the raise has opened a space to further clients")
	}
	if c.vote(spaceOp("n/", 100, "@north")); !c.writes(0, "erp@north", "n/k") {
		t.Error("a vote has not opened the space")
	}
}

type hostedLog struct{ echo }

func (*hostedLog) RunsLog() bool { return true }

func TestFromVersion10ASpaceNeedsAnApplicationThatEnforcesIt(t *testing.T) {
	const (
		checks  = "def apply(op): pbft.check_space(op)"
		ignores = "def apply(op): pass # pbft.check_space"

		noKeys = "ERROR the application log has no keys, so a space would protect nothing: spaces need a cluster with " +
			"another state_machine, such as kv"
		noCheck = "ERROR the cluster has no program that calls pbft.check_space, so a space would protect nothing: " +
			"deploy such a program first (see docs/spaces.md)"
		drops = "ERROR the active program enforces the spaces, but this one never calls pbft.check_space: add the call, " +
			"or remove the spaces first (see docs/spaces.md)"
	)

	for _, version := range []uint64{9, 10} {
		start := func(sm statemachine.StateMachine, programs bool) *tenants {
			return tenantsOf(t, newLab(t, sm, func(c *Config) {
				jointStore(c)
				c.RulesVersion, c.Agreed, c.Limits.Programs = version, nil, programs
			}))
		}
		want := func(got, refusal string) {
			t.Helper()
			if refused := strings.HasPrefix(got, "ERROR"); refused != (version == 10 && refusal != "") ||
				(refused && got != refusal) {
				t.Errorf("version %d: got %q, and version 10 should refuse with %q", version, got, refusal)
			}
		}

		space := spaceOp("n/", 1, "erp")
		want(start(&hostedLog{}, false).vote(space), noKeys)
		want(start(&echo{}, false).vote(space), "")

		c := start(stubprogram.New(), true)
		want(c.vote(space), noCheck)
		want(c.vote(programOp(c.engine, ignores)), "")
		want(c.vote(space), noCheck)
		want(c.vote(programOp(c.engine, checks)), "")
		want(c.vote(space), "")
		want(c.vote(programOp(c.engine, ignores)), drops)
		want(c.vote(spaceOp("n/", 0)), "")
	}
}

func TestASpaceCannotSlipInBehindAnApprovedProgram(t *testing.T) {
	l := newLab(t, stubprogram.New(), func(c *Config) { jointStore(c); c.Agreed, c.Limits.Programs = nil, true })
	c := tenantsOf(t, l)
	c.enactProgram(l.Engine, "check = pbft.check_space")
	c.run()
	c.enactProgram(l.Engine, "check = None")

	// The next request of the same batch finds this state.
	if _, err := l.planSpace(&request.Space{Prefix: "n/", Writers: []string{"erp"}}); err == nil {
		t.Error("the space is accepted, although the next batch will ignore it")
	}
}
