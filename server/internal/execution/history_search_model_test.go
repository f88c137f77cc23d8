package execution

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/kvmodel"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/program"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A chronicle is the model of the history of all keys.
type chronicle struct {
	n      uint64 // n is the batch that is being executed.
	timeUS int64
	writes map[string][]string
}

// An author is a request, or a cause.
type author struct {
	cause, client string
	number        uint64
}

func (c *chronicle) add(by author, verb, key, value string) {
	c.writes[key] = append(c.writes[key], describeWrite(c.n, by.cause, by.client, by.number, verb, value))
}

// An appModel is the model of an application. It tells a chronicle of each write.
type appModel interface {
	// prepare runs before a batch.
	prepare(e *Engine, random *rand.Rand)
	// begin accounts for all that precedes a batch's operations.
	begin(c *chronicle, fired []statemachine.Timer)
	// invent returns a random operation, and the function that executes it in the model.
	invent(random *rand.Rand) (op string, execute func(*chronicle, author))
	values() map[string]string
}

type storeModel struct{ *kvmodel.Model }

func (storeModel) prepare(*Engine, *rand.Rand) {}

func (m storeModel) values() map[string]string { return m.Values }

func (m storeModel) begin(c *chronicle, fired []statemachine.Timer) {
	for _, timer := range fired {
		m.expire(c, string(timer.Key))
	}
}

func (m storeModel) expire(c *chronicle, key string) {
	_, existed := m.Values[key]
	m.Expire(key, c.timeUS)
	if _, exists := m.Values[key]; existed && !exists {
		c.add(author{cause: "expiry"}, feed.Delete, key, "")
	}
}

func (m storeModel) invent(random *rand.Rand) (string, func(*chronicle, author)) {
	op := kvmodel.Random(random)
	encoded := string(op.Encode())
	if random.IntN(5) == 0 {
		op = &kvop.Op{Verb: kvop.Put, Key: fmt.Append(nil, kvmodel.Prefix, random.IntN(kvmodel.Keys)), Value: []byte("7")}
		encoded = fmt.Sprintf("put %s 7", op.Key)
	}

	return encoded, func(c *chronicle, by author) {
		if _, err := kvop.Parse(op.Encode()); err != nil || !op.Writes() {
			return
		}
		for _, key := range op.Keys() {
			m.expire(c, string(key))
		}

		// The steps are repeated one by one, which shows what each of them has stored.
		stepwise := m.Clone()
		if !strings.HasPrefix(m.Apply(op, c.timeUS), `{"status":"OK"`) {
			return
		}
		steps := op.Steps
		if op.Verb != kvop.Atomic {
			steps = []kvop.Op{*op}
		}
		for _, step := range steps {
			stepwise.Apply(&step, c.timeUS)
			if key := string(step.Key); step.Verb == kvop.Delete {
				c.add(by, feed.Delete, key, "")
			} else if step.Verb != kvop.Get {
				c.add(by, feed.Put, key, stepwise.Values[key])
			}
		}
	}
}

// A registerModel is the model of registerSource.
type registerModel struct {
	entries map[string]string
	upgrade string // upgrade holds the words that the next batch's upgrade executes, if there is one.
}

func (m *registerModel) values() map[string]string { return m.entries }

func (m *registerModel) prepare(e *Engine, random *rand.Rand) {
	m.upgrade = ""
	if e.lastN == 0 {
		e.slots().Want(registerSource, 0, 1)
	} else if random.IntN(8) == 0 {
		m.upgrade = randomWords(random, "%s=%d", "%[1]s", "!")
		e.slots().Want(fmt.Sprintf("%s\ndef upgrade():\n    apply(%q)\n", registerSource, m.upgrade), 0, 1)
	}
}

func (m *registerModel) begin(c *chronicle, fired []statemachine.Timer) {
	m.execute(c, author{cause: "upgrade"}, m.upgrade)
	for _, timer := range fired {
		m.execute(c, author{cause: "timer"}, string(timer.Key))
	}
}

func randomWords(random *rand.Rand, forms ...string) string {
	words := make([]string, 1+random.IntN(3))
	for i := range words {
		if words[i] = forms[random.IntN(len(forms))]; words[i] != "!" {
			words[i] = fmt.Sprintf(words[i], fmt.Sprint(kvmodel.Prefix, random.IntN(kvmodel.Keys)), random.IntN(3))
		}
	}
	return strings.Join(words, " ")
}

func (m *registerModel) invent(random *rand.Rand) (string, func(*chronicle, author)) {
	op := randomWords(random, "%s=%d", "%s=%d", "%s=%d", "%[1]s", "@%[1]s", "#%[1]s", "!")
	return op, func(c *chronicle, by author) { m.execute(c, by, op) }
}

func (m *registerModel) execute(c *chronicle, by author, op string) {
	if strings.Contains(op, "!") {
		return
	}
	for word := range strings.FieldsSeq(op) {
		if key, value, isPut := strings.Cut(word, "="); isPut {
			m.entries[key] = value
			c.add(by, feed.Put, key, value)
		} else if _, exists := m.entries[key]; exists {
			delete(m.entries, key)
			c.add(by, feed.Delete, key, "")
		}
	}
}

// A requestMix invents the requests of several clients, some of which repeat an earlier number or idempotency key.
type requestMix struct {
	t      *testing.T
	random *rand.Rand
	model  appModel
	sent   []request.Group
}

// next returns the requests of a batch, and the functions that execute those that are not repeats.
func (w *requestMix) next(executed uint64) (groups []request.GroupView, effects []func(*chronicle)) {
	for range w.random.IntN(5) {
		by := author{client: fmt.Sprint("client", w.random.IntN(3)), number: uint64(len(w.sent) + 1)}
		op, execute := w.model.invent(w.random)
		key := idempotency.Header{Key: idempotency.DigestOf(fmt.Sprint(by.number)), Since: executed}
		g := request.Group{Client: by.client, Session: 1, Requests: []request.Request{{
			Number: by.number, Kind: request.KindOperation, Op: []byte(op), ClientTime: request.NoClientTime, Key: key.Bytes(),
		}}}

		switch kind := w.random.IntN(6); {
		case kind > 1 || len(w.sent) == 0:
			effects = append(effects, func(c *chronicle) { execute(c, by) })
		case kind == 0:
			g = w.sent[w.random.IntN(len(w.sent))]
		default:
			g.Requests[0] = w.sent[w.random.IntN(len(w.sent))].Requests[0]
			g.Requests[0].Number = by.number
		}
		w.sent = append(w.sent, g)
		groups = append(groups, view(w.t, &g))
	}
	return groups, effects
}

func TestTheHistoryOfEachKeyOfKVIsThatOfAModel(t *testing.T) {
	for _, version := range []uint64{rules.ProgramWritesSince - 1, rules.Latest} {
		compareHistories(t, version, newExpiringKV, []string{"expiry"}, func() appModel {
			m := kvmodel.New(1 << 30)
			m.Rules = version
			return storeModel{m}
		})
	}
}

func TestTheHistoryOfEachKeyOfAProgramIsThatOfAModel(t *testing.T) {
	newApp := func() statemachine.StateMachine { return new(program.App) }
	compareHistories(t, rules.Latest, newApp, []string{"timer", "upgrade"}, func() appModel {
		return &registerModel{entries: map[string]string{}}
	})
}

// compareHistories executes random batches, and compares the history from memory, and from the disk after a crash.
// causes lists what must have occurred for that to prove anything.
func compareHistories(
	t *testing.T, version uint64, newApp func() statemachine.StateMachine, causes []string, newModel func() appModel,
) {
	for seed := range longtest.Pick[uint64](2, 50) {
		cfg := emitterConfig()
		cfg.RulesVersion = version
		cfg.IdempotencySeconds = 3600
		cfg.IdempotencyMemory = 1 << 30
		_, cfg.Limits.Programs = newApp().(*program.App)
		h := newHost(t, cfg, newApp)

		const batches = 200
		clients := requestMix{t: t, random: rand.New(rand.NewPCG(seed, version)), model: newModel()}
		c := &chronicle{writes: map[string][]string{}}
		for c.n = 1; c.n <= batches; c.n++ {
			clients.model.prepare(h.Engine, clients.random)
			groups, effects := clients.next(c.n - 1)
			b := message.NewBatch(cfg.Cluster, message.Header{N: c.n, WallUS: int64(c.n) * 700_000}, groups)
			exec := &consensus.Exec{N: c.n, TimeUS: b.Header.WallUS, Digest: b.Digest, Batch: b}

			fired := h.Engine.Execute(exec).Fired
			c.timeUS = exec.TimeUS
			clients.model.begin(c, fired)
			for _, execute := range effects {
				execute(c)
			}
		}
		compareChronicle(t, h.Engine, c, clients.model.values())

		// A null batch fires no timers, so the model stays as it is.
		h.SaveSoon()
		last := h.batch(true)
		last.Batch, last.Digest = nil, cfg.Cluster.NullDigest(0, last.N)
		h.execute(last)
		h.settle()
		h.reload()
		compareChronicle(t, h.Engine, c, clients.model.values())

		all := strings.Join(slices.Concat(slices.Collect(maps.Values(c.writes))...), "\n")
		for _, word := range append(causes, feed.Put, feed.Delete) {
			if !strings.Contains(all, word) {
				t.Errorf("seed %d has no %s", seed, word)
			}
		}
	}
}

func compareChronicle(t *testing.T, e *Engine, c *chronicle, values map[string]string) {
	t.Helper()
	for i := range kvmodel.Keys {
		key := fmt.Sprint(kvmodel.Prefix, i)
		wantWrites(t, e, key, c.writes[key]...)

		// The last write must explain the entry.
		stored, exists := e.store.Get([]byte(key))
		end := `delete ""`
		if exists {
			end = fmt.Sprintf("put %q", stored)
		}
		last := c.writes[key][len(c.writes[key])-1]
		if string(stored) != values[key] || !strings.HasSuffix(last, end) {
			t.Errorf("%s holds %q, and %q in the model, but its last write is %s", key, stored, values[key], last)
		}
	}
}

// settingsOfOwners returns settings that give the first three administrators to organisations.
func settingsOfOwners(names ...string) []byte {
	owners := rules.Owners{}
	values := []config.Value{{Name: rules.RulesVersionName, Value: fmt.Sprint(rules.Latest)}}
	for i, name := range names {
		key := keyOfClient(i)
		owners[crypto.FormatPublicKey(key[:])] = name
		values = append(values, config.Value{Name: fmt.Sprintf("admins[%d]", i), Value: crypto.FormatPublicKey(key[:])})
	}
	return config.EncodeValues(append(values, config.Value{Name: rules.OrganisationsName, Value: owners.String()}))
}

func TestAWriteKeepsTheOrganisationThatItsClientHadThen(t *testing.T) {
	for seed := range longtest.Pick[uint64](5, 200) {
		random := rand.New(rand.NewPCG(seed, 0))
		names := []string{"north", "south", "east", "west"} // The last one is free.
		l := newLab(t, newExpiringKV(), func(c *Config) {
			epochConfig(c)
			withQuorum(c)
			withWrites(c)
			c.Agreed = settingsOfOwners(names[:3]...)
			c.Settle = func([]byte) (message.Params, error) { return c.Params, nil }
		})

		// Each batch has a write of every client, before the administrative request that may move or revoke it.
		clients := []string{5: "desk", "shop", "till"}
		var want []string
		c := &council{t: t, run: func(groups ...request.GroupView) *Output {
			n := l.lastN + 1
			for i := 5; i < len(clients); i++ {
				if l.clients.GrantOf(clients[i]).Rights != 0 {
					owner := l.appState().Host().(*programHost).OrganisationOf(clients[i])
					want = append(want, describeWrite(n, owner, clients[i], n, feed.Put, "v"))
					groups = append(groups, signedBy(t, i, clients[i], request.KindOperation, n, []byte("put k v")))
				}
			}
			return l.runTo(n, groups...)
		}}
		enact := func(op []byte) {
			if result := c.ask(0, op); strings.Contains(result, "approvals") {
				c.approve(1, result)
			}
		}

		for range 40 {
			i := 5 + random.IntN(3)
			grant := grantFor(clients[i], i, request.RightSubmit, 1)
			if i == 5 {
				grant = grantFor(clients[i], i, request.RightSubmit|request.RightAdmin, 10)
			}

			switch random.IntN(6) {
			case 0, 1:
				enact(request.Note{Organisation: names[random.IntN(3)]}.Wrap(grant.AppendOp(nil)))
			case 2, 3:
				c.grant(5, grant)
			case 4:
				enact((&request.Grant{Name: grant.Name}).AppendOp(nil))
			default:
				// An organisation takes the free name, and leaves its own for the next.
				renamed := random.IntN(3)
				names[renamed], names[3] = names[3], names[renamed]
				enact((&request.Change{From: l.SettingsDigest(), Settings: settingsOfOwners(names[:3]...)}).AppendOp(nil))
				for l.epochs.next != nil {
					c.run()
				}
				if got := l.owners().Names(); slices.Contains(got, names[3]) {
					t.Fatalf("seed %d: the organisations are still %q", seed, got)
				}
			}
		}
		wantWrites(t, l.Engine, "k", want...)
	}
}
