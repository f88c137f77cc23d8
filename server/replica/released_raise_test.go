package replica_test

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
)

// A raisedSample is an archive whose clusters and backups are all raised to the newest rules.
type raisedSample struct {
	foundedSample
	release string // release wrote the archive. It is empty for one that was written between two releases.
	config  string // config holds the settings of a cluster whose archive has no pbft.yaml.

	// check compares the raised cluster with what the release is known to have stored. It may write.
	check func(c *foundedCluster)
	// checkLater, if it is not nil, checks two days later that the release's timers have fired.
	checkLater func(c *foundedCluster)
}

// madeBefore describes an archive that the other tests do not run as a foundedSample.
func madeBefore(archive string, year int, month time.Month, day int) foundedSample {
	return foundedSample{archive: archive, resume: time.Date(year, month, day, 0, 0, 0, 0, time.UTC)}
}

// earlier returns a sample that resumes sooner, so that none of its timers is due while the rules are being raised.
func (s foundedSample) earlier(d time.Duration) foundedSample {
	s.resume = s.resume.Add(-d)
	return s
}

var raisedSamples = []raisedSample{
	{
		release: "0.1", foundedSample: madeBefore("format1.tgz", 2026, 12, 27),
		config: released[0].config, check: holds(released[0].answers),
	},
	{
		foundedSample: madeBefore("format2.tgz", 2026, 12, 27),
		config:        released[1].config, check: holds(released[1].answers),
	},
	{release: "0.2", foundedSample: madeBefore("keyed.tgz", 2026, 12, 27), check: holdsGreenAndBasel},
	{foundedSample: madeBefore("version1.tgz", 2026, 12, 27), check: holdsGreenAndBasel},
	{foundedSample: madeBefore("version2.tgz", 2026, 12, 27), check: holdsGreenAndBasel},
	{
		release: "0.3", foundedSample: timersSample.earlier(15 * time.Minute),
		check: func(c *foundedCluster) {
			c.expectReminders(c.client("alice"), "tea fired, dentist cancelled, rent pending, call pending")
		},
		checkLater: eventually(map[string]string{"get rent": "fired", "get call": "fired", "get dentist": "cancelled"}),
	},
	{release: "0.3", foundedSample: etcdSample, check: func(c *foundedCluster) { c.checkEtcd(c.client("alice")) }},
	{release: "0.4", foundedSample: spacesSample, check: (*foundedCluster).checkSpaces},
	{release: "0.4", foundedSample: etcdWorkSample, check: (*foundedCluster).checkDeletions},
	{release: "0.5", foundedSample: earlyCommitSample, check: (*foundedCluster).checkSpaces},
	{release: "0.5", foundedSample: madeBefore("0.5-stores.tgz", 2027, 1, 2), check: holdsGreenInEtcd(8)},
	{foundedSample: programSample, check: (*foundedCluster).checkPrograms},
	{release: "0.6", foundedSample: madeBefore("0.6-recovery.tgz", 2027, 1, 2), check: holdsGreen},
	{release: "0.7", foundedSample: jsonKVSample, check: (*foundedCluster).checkJSONStore},
	{release: "0.7", foundedSample: language1Sample, check: (*foundedCluster).checkLots},
	{release: "0.7", foundedSample: madeBefore("0.7-recovery.tgz", 2027, 1, 3), check: holdsGreen},
	{release: "0.7", foundedSample: madeBefore("0.7-users.tgz", 2027, 1, 3), check: holdsGreenInEtcd(2)},
	{release: "0.8", foundedSample: keysSample, check: (*foundedCluster).checkIdempotencyKeys},
	{release: "0.8", foundedSample: language2Sample, check: (*foundedCluster).checkTills},
	{release: "0.8", foundedSample: madeBefore("0.8-recovery.tgz", 2027, 1, 4), check: holdsGreen},
	{
		release: "0.9", foundedSample: atomicSample, check: (*foundedCluster).checkAccounts,
		checkLater: eventually(map[string]string{
			"get shop/saved/lock": "NOT_FOUND", "get shop/logged/lock": "NOT_FOUND", "get shop/saved/kept": "second",
		}),
	},
	{release: "0.9", foundedSample: madeBefore("0.9-recovery.tgz", 2027, 1, 5), check: holdsGreen},
	{
		release: "0.10", foundedSample: countersSample,
		check: func(c *foundedCluster) {
			c.checkCounters()
			c.checkHeldLocks(c.client("bob"))
		},
		checkLater: eventually(map[string]string{"get shop/saved/limit": "NOT_FOUND", "get shop/saved/total": "2"}),
	},
	{
		release: "0.10", foundedSample: alarmsSample,
		check:      holds(map[string]string{"timers": `["saved/a","logged/a"]`}),
		checkLater: eventually(map[string]string{"timers": "[]"}),
	},
	{
		release: "0.10", foundedSample: resultsSample,
		check: holds(map[string]string{"get small": strings.Repeat("b", 4096), "get tiny": "d"}),
	},
	{release: "0.11", foundedSample: deskSample, check: (*foundedCluster).checkDesk},
	{
		release: "0.11", foundedSample: bookingsSample, check: (*foundedCluster).checkBookings,
		checkLater: eventually(map[string]string{"get saved/seat": "released", "get logged/seat": "released"}),
	},
	{release: "0.11", foundedSample: keylessSample, check: beginsWith("0")},
	{release: "0.11", foundedSample: madeBefore("0.11-recovery.tgz", 2027, 1, 9), check: beginsWith("red")},
}

// notRaised says why an archive, or a part of one, cannot be raised.
var notRaised = map[string]string{
	"format3.tgz":                      "it has two of four replicas, and none of their keys",
	"0.6-recovery.tgz/halted/data":     "it has one of four replicas; the other cluster of this release is raised",
	"0.9-withdrawn.tgz":                "it has one of four replicas, and not its key",
	"0.11-recovery.tgz/restoring/data": "its restore is not finished; the same cluster is raised from restored",
}

func TestEveryReleaseAndEverySampleIsRaised(t *testing.T) {
	archives, err := filepath.Glob(filepath.Join("testdata", "released", "*.tgz"))
	if err != nil || len(archives) == 0 {
		t.Fatalf("found the archives %v, with the error %v", archives, err)
	}
	for _, path := range archives {
		name := filepath.Base(path)
		raised := slices.ContainsFunc(raisedSamples, func(s raisedSample) bool { return s.archive == name })
		if raised == (notRaised[name] != "") {
			t.Errorf("%s must be either in raisedSamples or, with a reason, in notRaised", name)
		}
	}

	manual, err := os.ReadFile("../../docs/upgrade.md")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	for _, row := range regexp.MustCompile(`(?m)^\| (\d+\.\d+) \|`).FindAllSubmatch(manual, -1) {
		release := string(row[1])
		listed[release] = true
		if !slices.ContainsFunc(raisedSamples, func(s raisedSample) bool { return s.release == release }) {
			t.Errorf("raisedSamples has no sample of release %s; testdata/released/README.md says how to add one", release)
		}
	}
	for _, s := range raisedSamples {
		if s.release != "" && !listed[s.release] {
			t.Errorf("docs/upgrade.md's table lacks release %s, which wrote %s", s.release, s.archive)
		}
	}
}

func TestTheDataOfEveryReleaseIsWholeUnderTheNewestRules(t *testing.T) {
	longtest.Slow(t)
	skipIfShort(t)
	for _, s := range raisedSamples {
		t.Run(s.archive, func(t *testing.T) {
			root := filepath.Dir(unpack(t, filepath.Join("testdata", "released", s.archive)))
			if s.config != "" {
				writeKeylessFile(t, root, s.config)
			}

			for _, part := range s.parts(t, root) {
				t.Run(part, func(t *testing.T) { s.raise(t, filepath.Join(root, part)) })
			}
		})
	}
}

// writeKeylessFile writes the pbft.yaml that the oldest archives lack.
func writeKeylessFile(t *testing.T, dir, settings string) {
	text := settings + "nodes:\n"
	for i := range 4 {
		text += fmt.Sprintf("  - {host: localhost, port: %d}\n", 34700+i)
	}
	if err := os.WriteFile(filepath.Join(dir, "pbft.yaml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// parts finds the clusters' data and the backups in an unpacked archive, except for those that cannot be raised.
func (s raisedSample) parts(t *testing.T, root string) (parts []string) {
	for _, pattern := range []string{"data", "*/data", "backup.pbft", "*/backup.pbft"} {
		found, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil {
			t.Fatal(err)
		}
		parts = append(parts, found...)
	}

	parts = slices.DeleteFunc(parts, func(part string) bool { return notRaised[s.archive+"/"+part] != "" })
	if len(parts) == 0 {
		t.Fatal("the archive has neither data nor a backup to raise")
	}
	return parts
}

// raise starts a cluster from a release's data or backup, raises its rules, restarts it, and then uses it.
func (s raisedSample) raise(t *testing.T, path string) {
	c := &foundedCluster{foundedSample: s.foundedSample, dir: filepath.Dir(path)}
	fromBackup := filepath.Base(path) == "backup.pbft"
	var before *contents

	// step runs the replicas for as long as f takes. The next step starts them again, at the time when this one ended.
	step := func(f func()) {
		testport.SimulateAt(t, c.resume, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			c.t = t
			c.ctx = ctx
			f()
			c.resume = time.Now().Add(time.Second)
		})
		if t.Failed() {
			t.FailNow()
		}
	}
	restart := func() {
		c.serve(c.cfg, c.keys)
		c.checkOwnStates(c.awaitRules(rules.Latest))
	}

	step(func() {
		if fromBackup {
			c.restore()
		} else {
			c.serve(c.loadLatest(), c.keyFiles())
		}
		c.awaitRules(c.cfg.RulesVersion)
		before = c.observe()

		if c.hasAdmins() {
			c.raiseByVote()
			c.expectContents("after the raise", before)
		}
	})
	if !c.hasAdmins() {
		step(func() {
			c.raiseBySeal()
			restart()
			c.expectContents("after the raise", before)
		})
	}

	step(func() {
		restart()
		c.expectContents("after the restart", before)
		if !fromBackup { // A backup may lack the history, or its end.
			c.checkReleasedFeeds()
		}
		s.check(c)
		if s.checkLater == nil {
			c.useNewestRules()
		}
	})
	if s.checkLater != nil {
		c.resume = c.resume.AddDate(0, 0, 2)
		step(func() {
			restart()
			s.checkLater(c)
			c.useNewestRules()
		})
	}
}

func (c *foundedCluster) hasAdmins() bool { return len(c.cfg.Admins) > 0 }

// adminKeys names the administrators' keys, which the samples call by different names.
func (c *foundedCluster) adminKeys() []string {
	names := []string{"admin", "second", "third", "admin-0", "admin-1", "admin-2", "admin-3"}
	return slices.DeleteFunc(names, func(name string) bool { return !c.has(name + ".pem") })
}

// admin returns a client that may see everything.
func (c *foundedCluster) admin() *pbftclient.Client {
	if !c.hasAdmins() {
		return c.connect("observer", nil)
	}
	return c.connect(request.AdminClient, c.key(c.adminKeys()[0]))
}

// awaitRules waits until the cluster is healthy, and checks that every replica follows the given version of the rules.
func (c *foundedCluster) awaitRules(version uint64) *pbftclient.Status {
	c.t.Helper()
	status, err := c.admin().WaitHealthy(c.ctx)
	c.must(err)
	for _, r := range status.Replicas {
		if got := r.Claim.GetRulesVersion(); got != version {
			c.t.Fatalf("replica %d follows version %d of the rules, want %d", r.Index, got, version)
		}
	}
	return status
}

// vote has one administrator make a change, and as many others approve it as it needs.
func (c *foundedCluster) vote(propose func(*pbftclient.Client) (*pbftclient.Plan, error)) (effect pbftclient.Effect) {
	c.t.Helper()
	for _, name := range c.adminKeys() {
		admin := c.connect(request.AdminClient, c.key(name))
		plan, err := propose(admin)
		c.must(err)
		effect, err = admin.Apply(c.ctx, plan)
		c.must(err)
		if effect.Waiting == nil {
			return effect
		}

		id := effect.Waiting.ID
		propose = func(admin *pbftclient.Client) (*pbftclient.Plan, error) { return admin.PlanApproval(c.ctx, id, false) }
	}
	c.t.Fatalf("all administrators have approved, but the proposal is still waiting: %+v", effect.Waiting)
	return effect
}

// raiseByVote does what "pbft member set" and "pbft approve" do. That is nothing if the rules are already the newest.
func (c *foundedCluster) raiseByVote() {
	newest := pbftclient.SetValues(config.Value{Name: rules.RulesVersionName, Value: strconv.Itoa(rules.Latest)})
	effect := c.vote(func(admin *pbftclient.Client) (*pbftclient.Plan, error) {
		return admin.PlanEdit(c.ctx, newest, false)
	})

	c.must(c.admin().AwaitEpoch(c.ctx, effect.Epoch))
	c.checkOwnStates(c.awaitRules(rules.Latest))
}

// raiseBySeal seals the stopped replicas under the newest rules, which is the only way without administrators.
func (c *foundedCluster) raiseBySeal() {
	next := *c.cfg
	next.RulesVersion = rules.Latest
	next.Epoch++
	next.Sealed = nil
	next.DataDir = c.cfg.DataDir + "-sealed"

	var votes []string
	for i := range next.Nodes {
		sealed, err := replica.Seal(replica.SealOptions{
			Dir: filepath.Join(c.cfg.DataDir, strconv.Itoa(i)), Config: &next, Index: i,
		})
		c.must(err)
		if sealed.Lacks > 0 || sealed.Undecided > 0 || sealed.ChangedAt > 0 {
			c.t.Errorf("the seal of replica %d drops or changes batches: %+v", i, sealed)
		}
		votes = append(votes, sealed.Vote)
	}

	next.Sealed = votes
	c.cfg = &next
}

// echoProgram takes the place of a sample's program, so that all of them have the same operations.
const echoProgram = `def apply(op):
    words = op.split(" ")
    if words[0] == "put":
        pbft.check_space(words[1], words[2])
        pbft.put(words[1], words[2])
    return pbft.get(words[1])

def timer(key):
    pass
`

// useNewestRules has a new client write with an idempotency key, repeat that write, and read its value.
func (c *foundedCluster) useNewestRules() {
	write := []byte("put new/key written")
	read := []byte("get new/key")
	want := "written"
	switch c.cfg.StateMachine {
	case "etcd":
		key := op.Span{Key: []byte("new/key")}
		write = (&op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Put, Span: key, Value: []byte(want)}}).Encode()
		read = (&op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Range, Span: key}}).Encode()
	case "reminders":
		write = fmt.Appendf(nil, "set new/key %d", time.Now().Add(time.Hour).Unix())
		want = "pending"
	case "program":
		c.vote(func(admin *pbftclient.Client) (*pbftclient.Plan, error) { return admin.PlanProgram(c.ctx, echoProgram) })
	}

	client := c.admitNewcomer()
	first, err := client.SubmitOnce(c.ctx, "new", write)
	c.must(err)
	c.expectRepeat(client, "new", string(write), string(first.Value))

	if c.cfg.StateMachine == "log" { // This application has no reads.
		history, _ := c.history(client)
		if last := history[len(history)-1]; last.N != first.N || !bytes.Equal(last.Op, write) {
			c.t.Errorf("the history ends with %+v, want %s in batch %d", last, write, first.N)
		}
		return
	}
	got, err := client.Read(c.ctx, read)
	c.must(err)
	if !bytes.Contains(got.Value, []byte(want)) {
		c.t.Errorf("the write gave %q, and the read gives %q, want %s", first.Value, got.Value, want)
	}
}

// admitNewcomer returns a new client that may write the keys under new/.
func (c *foundedCluster) admitNewcomer() *pbftclient.Client {
	const name = "newcomer"
	if !c.hasAdmins() {
		return c.connect(name, nil)
	}

	public, private, err := ed25519.GenerateKey(nil)
	c.must(err)
	rights := pbftclient.RightSubmit | pbftclient.RightRead
	grant := pbftclient.Grant{Name: name, Key: [32]byte(public), Rights: rights, IDs: 1}
	c.vote(func(admin *pbftclient.Client) (*pbftclient.Plan, error) { return admin.PlanGrant(c.ctx, grant) })

	spaces, err := c.admin().Spaces(c.ctx)
	c.must(err)
	if len(spaces) > 0 {
		space := pbftclient.Space{Prefix: "new/", Writers: []string{name}, Quota: 1 << 20}
		c.vote(func(admin *pbftclient.Client) (*pbftclient.Plan, error) { return admin.PlanSpace(c.ctx, space) })
	}
	return c.connect(name, private)
}

var (
	holdsGreen         = holds(map[string]string{"get colour": "green"})
	holdsGreenAndBasel = holds(map[string]string{"get colour": "green", "get city": "Basel"})
)

// holds returns a check that each read has the given result.
func holds(answers map[string]string) func(c *foundedCluster) {
	return func(c *foundedCluster) {
		if wrong := c.wrongAnswers(c.admin(), answers); len(wrong) > 0 {
			c.t.Error(strings.Join(wrong, "\n"))
		}
	}
}

// eventually is like holds, but waits for the results.
func eventually(answers map[string]string) func(c *foundedCluster) {
	return func(c *foundedCluster) {
		admin := c.admin()
		testport.Until(c.t, fmt.Sprint("the results are ", answers), func() bool {
			return len(c.wrongAnswers(admin, answers)) == 0
		})
	}
}

func (c *foundedCluster) wrongAnswers(client *pbftclient.Client, answers map[string]string) (wrong []string) {
	for read, want := range answers {
		got, err := client.Read(c.ctx, []byte(read))
		c.must(err)
		if string(got.Value) != want {
			wrong = append(wrong, fmt.Sprintf("%s gives %.100q, want %.100q", read, got.Value, want))
		}
	}
	return wrong
}

// holdsGreenInEtcd returns a check of the colour and of the store's revision.
func holdsGreenInEtcd(revision int64) func(c *foundedCluster) {
	return func(c *foundedCluster) {
		colour := op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Range, Span: op.Span{Key: []byte("colour")}}}
		got := c.order(c.admin(), colour)
		if pairs := got.Response.Pairs; len(pairs) != 1 || string(pairs[0].Value) != "green" || got.Revision != revision {
			c.t.Errorf("the colour is %+v at revision %d, want green at %d", pairs, got.Revision, revision)
		}
	}
}

// beginsWith returns a check that the history is complete, and begins with the given operation.
func beginsWith(first string) func(c *foundedCluster) {
	return func(c *foundedCluster) {
		if history, from := c.history(c.admin()); from > 1 || len(history) == 0 || string(history[0].Op) != first {
			c.t.Errorf("the history from batch %d on is %+v, want a complete one that begins with %s", from, history, first)
		}
	}
}
