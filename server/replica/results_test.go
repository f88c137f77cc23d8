package replica

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/setup"
	"github.com/pbft-go/pbft/server/internal/testing/stubprogram"
)

// TestResultsAreThoseOfTheRelease executes the golden vectors on an engine that is
// configured as a replica's is. testdata/results/README.md describes their format. There is
// deliberately no flag that rewrites them: a difference means that old logs no longer replay.
func TestResultsAreThoseOfTheRelease(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob(filepath.Join("testdata", "results", "*.txt"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no vectors: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		run := &vectorRun{t: t}
		lines := strings.Split(string(text), "\n")
		for i, line := range lines {
			if line == "" || line[0] == '#' || line[0] == '\t' {
				continue
			}
			// Quote to ASCII, because the output of %q depends on Go's Unicode tables.
			if got := "\t" + strconv.QuoteToASCII(run.do(line)); got != lines[i+1] {
				t.Errorf("%s:%d: %s\ngot %s\nwant%s", file, i+1, line, got, lines[i+1])
			}
		}
	}
}

// A vectorRun executes the commands of a file of vectors.
type vectorRun struct {
	t      *testing.T
	file   *config.Config
	params message.Params
	engine *execution.Engine
	number uint64 // number is the number of the last request.
	signer int    // signer is the index of the key that signs the requests.
	client string // client is the client ID that the requests carry.
	waitUS int64  // waitUS is the time waited so far, in addition to one microsecond per batch.
	header []byte // header is set while an attempt with an idempotency key is being ordered.
}

// vectorKey returns key i. Keys 0 to 4 are the replicas', and key 9 is the administrator's.
func vectorKey(i int) crypto.PublicKey {
	return crypto.DevelopmentSigner(crypto.ClusterID{1}, i).Public()
}

// do executes one command and returns its result.
func (r *vectorRun) do(line string) string {
	verb, args := r.parse(line)
	switch verb {
	case "start":
		return r.start(args[0], args[1:])
	case "change":
		return r.change(r.engine.SettingsDigest(), r.edit(args))
	case "unversioned-change":
		op := (&request.Change{From: r.engine.SettingsDigest(), Settings: r.edit(args)}).AppendOp(nil)
		op[0] = 3 // the only code that release 0.2 knows for a change
		return r.order(request.KindConfig, op)
	case "padded-change":
		padding := r.atoi(args[0]) - len(r.edit([]string{"-rules_version", "padding="}))
		return r.change(r.engine.SettingsDigest(),
			r.edit([]string{"-rules_version", "padding=" + strings.Repeat("x", padding)}))
	case "versions":
		return fmt.Sprintf("%+v", rules.VersionsOf(r.engine.LatestEpoch().Settings))
	case "stale-change":
		return r.change(crypto.Digest{}, r.edit(args))
	case "raw-change":
		return r.change(r.engine.SettingsDigest(), []byte(args[0]))
	case "params":
		return r.describeNextEpoch()
	case "grant":
		g := request.Grant{Name: args[0], Rights: request.Rights(r.atoi(args[2])), IDs: uint32(r.atoi(args[3]))}
		copy(g.Key[:], vectorKey(r.atoi(args[1])))
		return r.order(request.KindConfig, g.AppendOp(nil))
	case "revoke":
		return r.order(request.KindConfig, (&request.Grant{Name: args[0]}).AppendOp(nil))
	case "raw-config":
		return r.order(request.KindConfig, []byte(args[0]))
	case "submit":
		return r.order(request.KindOperation, []byte(args[0]))
	case "submit-padded":
		return r.order(request.KindOperation, []byte(args[0]+strings.Repeat("x", r.atoi(args[1]))))
	case "submit-batch":
		return r.order(request.KindOperation, slices.Repeat([][]byte{[]byte(args[0])}, r.atoi(args[1]))...)
	}
	return r.doForProposals(verb, args)
}

// doForProposals executes the commands that only the vectors of proposals need.
func (r *vectorRun) doForProposals(verb string, args []string) string {
	switch verb {
	case "as":
		r.signer = r.atoi(args[0])
		r.client = request.AdminID(request.Key(vectorKey(r.signer)))
		if len(args) > 1 {
			r.client = args[1]
		}
		return r.client
	case "approve", "withdraw":
		v := request.Vote{Withdraw: verb == "withdraw"}
		for _, p := range r.engine.Proposals(true) {
			if p.Serial == uint64(r.atoi(args[0])) {
				v.Proposal = p.ID()
			}
		}
		return r.order(request.KindConfig, v.AppendOp(nil))
	case "grant-many":
		var ops [][]byte
		for i := range r.atoi(args[0]) {
			g := request.Grant{Name: "n" + strconv.Itoa(i), Key: request.Key(vectorKey(100 + i)),
				Rights: request.RightRead, IDs: 1}
			ops = append(ops, g.AppendOp(nil))
		}
		return r.order(request.KindConfig, ops...)
	case "wait":
		d, err := time.ParseDuration(args[0])
		if err != nil {
			r.t.Fatal(err)
		}
		r.waitUS += d.Microseconds()
		return ""
	case "proposals":
		var list []string
		for _, p := range r.engine.Proposals(true) {
			list = append(list, fmt.Sprintf("%d %v %.2x", p.Serial, p.State, p.Approvals))
		}
		return strings.Join(list, ", ")
	case "clients-root":
		n := r.engine.LastExecuted() + 1
		r.engine.Execute(&consensus.Exec{N: n, Digest: r.file.ClusterID.NullDigest(0, n), Checkpoint: true})
		for r.engine.Digesting() {
			r.engine.Advance()
		}
		return r.engine.CheckpointState(n).ClientsRoot.Hex()
	}
	return r.doForPrograms(verb, args)
}

// parse splits a command into its verb and its quoted arguments.
func (r *vectorRun) parse(line string) (verb string, args []string) {
	verb, rest, _ := strings.Cut(line, " ")
	for rest != "" {
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil {
			r.t.Fatalf("%s: %v", line, err)
		}
		arg, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it.
		args, rest = append(args, arg), strings.TrimPrefix(rest[len(quoted):], " ")
	}
	return verb, args
}

func (r *vectorRun) atoi(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil {
		r.t.Fatal(err)
	}
	return n
}

// start replaces the engine with an empty one. It returns the digest of the configuration.
func (r *vectorRun) start(application string, options []string) string {
	text := "state_machine: " + application + "\nmax_state_bytes: 1 MiB\nclient_auth: signature\n" +
		"admins: [" + crypto.FormatPublicKey(vectorKey(9)) + "]\nnodes:\n"
	for i := range 5 {
		text += fmt.Sprintf("- {host: h%d, port: 30000, key: %s}\n", i, crypto.FormatPublicKey(vectorKey(i)))
	}
	var err error
	if r.file, err = config.Parse("vectors", []byte(text)); err != nil {
		r.t.Fatal(err)
	}
	if slices.Contains(options, "version-1") {
		r.file.RulesVersion = 1
	}
	if slices.Contains(options, "quorum-3") {
		r.file.RulesVersion, r.file.AdminQuorum = 1, 3
		for _, i := range []int{8, 7, 6} {
			r.file.Admins = append(r.file.Admins, crypto.FormatPublicKey(vectorKey(i)))
		}
	}
	if slices.Contains(options, "version-5") {
		r.file.RulesVersion = 5
		r.file.MaxBatch = 256
	}
	r.configureKeys(options)
	r.signer, r.client = 9, request.AdminClient
	if slices.Contains(options, "zero-cluster-id") {
		r.file.ClusterID = crypto.ClusterID{}
	}
	c := setup.Engine(r.file, 0)
	if slices.Contains(options, "no-settle") {
		c.Settle = nil
	}
	if slices.Contains(options, "settle-without-client-keys") {
		unsigned := *r.file
		unsigned.ClientAuth = config.NoAuth
		c.Settle = setup.Params(&unsigned).Settle
	}
	sm := stubprogram.New()
	if application != rules.ProgramApp {
		sm, err = apps.Choose(nil, application)
	}
	if err == nil {
		r.engine, err = execution.New(c, sm)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	r.params = c.Params
	return c.ConfigDigest.Hex()
}

// edit returns the settings of the configuration file after some edits: NAME=VALUE sets a
// value, +NAME=VALUE appends one, and -PREFIX deletes those whose names have that prefix.
func (r *vectorRun) edit(edits []string) []byte {
	values := r.file.Shared()
	for _, e := range edits {
		name, value, _ := strings.Cut(e, "=")
		at := slices.IndexFunc(values, func(v config.Value) bool { return v.Name == name })
		switch {
		case e[0] == '-':
			values = slices.DeleteFunc(values, func(v config.Value) bool { return strings.HasPrefix(v.Name, e[1:]) })
		case at >= 0:
			values[at].Value = value
		default:
			values = append(values, config.Value{Name: strings.TrimPrefix(name, "+"), Value: value})
		}
	}
	return config.EncodeValues(values)
}

func (r *vectorRun) change(from crypto.Digest, settings []byte) string {
	result := r.order(request.KindConfig, (&request.Change{From: from, Settings: settings}).AppendOp(nil))
	if next := r.engine.LatestEpoch(); next != nil && bytes.Equal(next.Settings, rules.Canonical(settings)) {
		r.checkTheReplicaCanFollow(settings)
	}
	return result
}

// checkTheReplicaCanFollow checks that settings accepted by the engine also form a valid configuration, and that the
// core derives the same parameters from it as the engine.
func (r *vectorRun) checkTheReplicaCanFollow(settings []byte) {
	next, err := r.file.WithShared(settings)
	if err != nil {
		r.t.Fatalf("execution accepts settings that the replica cannot use: %v", err)
	}
	ofCore := setup.Params(next)
	ofEngine, err := r.params.Settle(settings)
	ofCore.Settle, ofEngine.Settle = nil, nil // Functions cannot be compared.
	if err != nil || !reflect.DeepEqual(ofCore, ofEngine) {
		r.t.Errorf("the core has %+v, but the engine has %+v (error %v)", ofCore, ofEngine, err)
	}
}

// describeNextEpoch returns the parameters of the last epoch that was ordered.
func (r *vectorRun) describeNextEpoch() string {
	next := r.engine.LatestEpoch()
	p, err := r.params.Settle(next.Settings)
	if err != nil {
		r.t.Fatal(err)
	}
	return fmt.Sprintf("digest %s, keys %.4x, admins %.4x, limits %v", next.Config.Hex(), p.Keys, p.Admins, []any{
		p.Epoch, p.N, p.Interval, p.Window, p.Limits.MaxBatch, p.Limits.MaxBatchBytes, p.Limits.Signed, p.WindowBytes,
		p.ClientWindow, p.MaxCachedResult, p.ReplyBytes, p.MaxClients, p.MaxStateBytes, p.RejoinPauseUS,
	})
}

// order executes one batch with requests from the current client, and returns the last result.
func (r *vectorRun) order(kind request.Kind, ops ...[]byte) string {
	// The engine reads only the key that precedes the signature, and leaves verification to its caller.
	g := request.Group{Client: r.client, Session: 1, Signature: make([]byte, request.GroupSignatureSize)}
	copy(g.Signature, vectorKey(r.signer))
	if !r.file.Signed() {
		g.Signature = nil
	}
	for _, op := range ops {
		r.number++
		g.Requests = append(g.Requests,
			request.Request{Number: r.number, Kind: kind, Op: op, ClientTime: request.NoClientTime, Key: r.header})
	}
	view, err := request.ParseGroup(g.Append(nil))
	if err != nil {
		r.t.Fatal(err)
	}
	// The releases found narrow rights invalid. Now admission refuses them under those releases' rules.
	tooEarly := view.GrantsNarrowRights() && r.engine.Administration().InForce < 3
	if r.params.Limits.CheckGroup(&view) != nil || tooEarly {
		return "(never ordered)"
	}
	n := r.engine.LastExecuted() + 1
	b := message.NewBatch(r.file.ClusterID, message.Header{N: n}, []request.GroupView{view})
	out := r.engine.Execute(&consensus.Exec{N: n, TimeUS: int64(n) + r.waitUS, Digest: b.Digest, Batch: b})
	if len(out.Blocks) == 0 {
		return "(skipped)"
	}
	return string(out.Blocks[0].Results[len(ops)-1].Value)
}
