package execution

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// The keys of the first administrators. Clients' keys begin at 100.
const (
	ofNorth = iota
	ofSouth
	ofEast
	ofWest
)

// terms are the settings of a league.
type terms struct {
	version    uint64
	quorum     int
	maxClients int
	names      map[int]string // names holds each administrator's organisation, which may be empty.
}

// fourOrganisations gives each share 40 client ids.
func fourOrganisations(version uint64) terms {
	return terms{
		version: version, quorum: 2, maxClients: AdminIDs + 200,
		names: map[int]string{ofNorth: "north", ofSouth: "south", ofEast: "east", ofWest: "west"},
	}
}

// with returns the terms with other names for some administrators. The name "-" removes one.
func (s terms) with(names map[int]string) terms {
	s.names = maps.Clone(s.names)
	maps.Copy(s.names, names)
	maps.DeleteFunc(s.names, func(_ int, name string) bool { return name == "-" })
	return s
}

func (s terms) raised() terms {
	s.version = rules.OwnClientsSince
	return s
}

func (s terms) admins() []int { return slices.Sorted(maps.Keys(s.names)) }

func (s terms) encode() []byte {
	values := []string{
		rules.RulesVersionName, fmt.Sprint(s.version), rules.AdminQuorumName, fmt.Sprint(s.quorum),
		"max_clients", fmt.Sprint(s.maxClients),
	}
	owners := rules.Owners{}
	for at, i := range s.admins() {
		key := keyOfClient(i)
		values = append(values, fmt.Sprintf("admins[%d]", at), crypto.FormatPublicKey(key[:]))
		if s.names[i] != "" {
			owners[crypto.FormatPublicKey(key[:])] = s.names[i]
		}
	}
	values = append(values, rules.OrganisationsName, owners.String())

	b := crypto.AppendU32(nil, uint32(len(values)/2))
	for _, text := range values {
		b = crypto.AppendString(b, text)
	}
	return b
}

// settleTerms is the Settle of a league.
func settleTerms(settings []byte) (message.Params, error) {
	c := persistConfig()
	epochConfig(&c)
	p := c.Params
	p.Limits.Signed = true
	p.Settle = settleTerms
	p.ConfigDigest = p.Cluster.ValueDigest(settings)
	p.RulesVersion = rules.VersionsOf(settings).Rules

	values := rules.ValuesOf(settings)
	p.AdminQuorum, _ = strconv.Atoi(values[rules.AdminQuorumName])
	p.MaxClients, _ = strconv.Atoi(values["max_clients"])
	for i := 0; values[fmt.Sprintf("admins[%d]", i)] != ""; i++ {
		p.Admins = append(p.Admins, publicKey(rules.KeyBytes(values[fmt.Sprintf("admins[%d]", i)])))
	}
	return p, nil
}

// A league is a cluster of organisations. It has one engine that runs on and, if it has a twin, another that restarts.
type league struct {
	council
	*lab
	terms terms
	twin  *host
	execs []*consensus.Exec // execs holds the batches since the twin last restarted.
	state message.State     // state is the latest checkpoint of the engine that runs on.
	keys  int               // keys counts the clients' keys.
}

func (s terms) config() Config {
	c := persistConfig()
	epochConfig(&c)
	c.Agreed = s.encode()
	c.Params, _ = settleTerms(c.Agreed)
	return c
}

func newLeague(t *testing.T, s terms) *league {
	l := &league{lab: newLab(t, &echo{}, func(c *Config) { *c = s.config() }), terms: s}
	l.council = council{t: t, run: l.runBatch}
	return l
}

func (l *league) runBatch(groups ...request.GroupView) *Output {
	x := l.next(groups...)
	x.Checkpoint = x.N%4 == 0
	out := l.Execute(x)
	if out.State != nil {
		l.state = *out.State
	}

	if l.twin != nil {
		l.execs = append(l.execs, x)
		l.twin.execute(new(*x))
		l.twin.settle()
	}
	return out
}

// restartTwin restarts the twin from a state that has all batches so far.
func (l *league) restartTwin() {
	for last := l.lastN; l.twin.SavedN() < last; {
		l.runBatch()
	}
	if got := l.twin.reported[l.state.N]; got != l.state {
		l.council.t.Fatalf("the digests disagree: the replica that restarts has\n%+v, want\n%+v", got, l.state)
	}

	l.twin.crash()
	for _, x := range l.execs {
		if x.N > l.twin.LastExecuted() {
			l.twin.execute(new(*x))
		}
	}
	l.execs = nil
}

func (l *league) newKey() int {
	l.keys++
	return 100 + l.keys
}

// do executes an operation, and checks that its dry run has foretold the result.
func (l *league) do(by int, op []byte) string {
	t := l.council.t
	t.Helper()
	parsed, err := request.ParseConfigOp(op)
	if err != nil {
		t.Fatal(err)
	}

	foretold := l.Rehearse(&parsed, keyOfClient(by), l.timeUS)
	result := l.ask(by, op)
	_, _, _, waiting := rules.WaitingFor(result)
	switch {
	case foretold.Unauthorized && result == "skipped":
	case foretold.Rejection != nil && result == rules.Refusal(foretold.Rejection):
	case foretold.Rejection != nil && waiting && parsed.Change != nil && l.terms.version < rules.OwnClientsSince:
	case foretold.Rejection == nil && (foretold.Needed > 0) == strings.HasPrefix(result, "ERROR") &&
		(foretold.Needed > 0) == waiting:
	default:
		t.Fatalf("the dry run says %+v, but the result is %q", foretold, result)
	}
	return result
}

// pass executes an administrator's operation and, if that makes a proposal, has another one approve it.
func (l *league) pass(by int, op []byte) (result string, voted bool) {
	result = l.do(by, op)
	if _, _, _, voted = rules.WaitingFor(result); voted {
		result = l.second(by, result)
	}
	return result, voted
}

// second approves the proposal that a result names, as another administrator than its author.
func (l *league) second(author int, result string) string {
	text, _, _, _ := rules.WaitingFor(result)
	id, _ := request.ParseProposalID(text)
	others := slices.DeleteFunc(l.terms.admins(), func(i int) bool { return i == author })
	return l.do(others[0], (&request.Vote{Proposal: id}).AppendOp(nil))
}

// order passes a change of the settings. leaves is the organisation whose clients it revokes.
func (l *league) order(next terms, leaves string) string {
	change := request.Change{From: l.SettingsDigest(), Settings: next.encode()}
	result, _ := l.pass(l.terms.admins()[0], request.Note{Organisation: leaves}.Wrap(change.AppendOp(nil)))
	if strings.HasPrefix(result, "epoch") {
		l.terms = next
	}
	return result
}

// amend is like order, but also runs the first batch of the new epoch.
func (l *league) amend(next terms, leaves string) string {
	result := l.order(next, leaves)
	for l.epochs.next != nil {
		l.runBatch()
	}
	l.runBatch()
	return result
}

// seal replaces the settings as a recovery does.
func (l *league) seal(next terms) string {
	if err := l.CheckEndings(l.terms.encode(), next.encode()); err != nil {
		return rules.Refusal(err)
	}

	c := next.config()
	c.Epoch = l.Epoch() + 1
	engines := []*Engine{l.Engine}
	if l.twin != nil {
		l.twin.cfg = c
		engines = append(engines, l.twin.Engine)
	}
	for _, e := range engines {
		e.RecordSeal(c.Agreed)
		e.LeaveEpochs(c.Epoch, c.ConfigDigest)
		e.cfg.Params = c.Params
		e.cfg.Agreed = c.Agreed
	}

	l.terms = next
	l.runBatch()
	return "sealed"
}

// use lets the holder of a key submit a request under a client id.
func (l *league) use(key int, id string) {
	l.number++
	l.runBatch(signedBy(l.council.t, key, id, request.KindOperation, l.number, []byte("x")))
}

func (l *league) want(got, want string) {
	l.council.t.Helper()
	if !strings.Contains(got, want) {
		l.council.t.Fatalf("got %q, want %q", got, want)
	}
}

// try asks for a grant to a new key, or for a revocation if rights is 0, and returns the result without any vote.
func (l *league) try(by int, name string, rights request.Rights, ids uint32) string {
	return l.do(by, new(grantFor(name, l.newKey(), rights, ids)).AppendOp(nil))
}

// admit grants a name, with a vote if it takes one, and returns its key.
func (l *league) admit(by int, name string, rights request.Rights, ids uint32) (key int) {
	l.council.t.Helper()
	key = l.newKey()
	result, _ := l.pass(by, new(grantFor(name, key, rights, ids)).AppendOp(nil))
	l.want(result, "granted")
	return key
}
