package replica_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/pbft-go/pbft/client/pbftbackup"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// contents is what the users of a cluster can see of its data, in a form that does not depend on the rules.
type contents struct {
	facts map[string]string // facts maps a subject, such as one key or one grant, to what the cluster says of it.
	trail []string          // trail is the audit trail, to which a raise adds.
}

func (s *contents) note(value any, subject string, args ...any) {
	s.facts[fmt.Sprintf(subject, args...)] = fmt.Sprintf("%+v", value)
}

// observe reads everything that a raise must leave as it is.
func (c *foundedCluster) observe() *contents {
	admin := c.admin()
	s := &contents{facts: map[string]string{}}
	c.observeEntries(admin, s)
	c.observeRequests(admin, s)
	if c.hasAdmins() {
		c.observeAdministration(admin, s)
	}
	return s
}

// observeEntries notes the application's keys and timers, which only a backup shows for every application and version.
// The service's own entries change their form with the rules, so they are observed through the calls that use them.
func (c *foundedCluster) observeEntries(admin *pbftclient.Client, s *contents) {
	var file bytes.Buffer
	_, err := pbftbackup.Write(c.ctx, admin, c.cfg, &file, pbftbackup.Options{History: pbftbackup.WithoutHistory})
	c.must(err)
	r, err := backup.NewReader(&file, c.cfg)
	c.must(err)

	for {
		piece, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		c.must(err)
		if piece.Component != message.Application {
			continue
		}

		c.must(merkle.Entries(piece.Data, func(key, value []byte) error {
			// These two entries of etcd hold its lease clock, which runs by itself. The samples' checks cover the revisions.
			isClock := c.cfg.StateMachine == "etcd" && (string(key) == "m" || string(key) == "t")
			if !isClock && !merkle.IsMark(int(piece.Index), key) {
				s.note(fmt.Sprintf("%q", value), "the entry %q in bucket %d", key, piece.Index)
			}
			return nil
		}))
	}

	if len(s.facts) == 0 {
		c.t.Fatal("the application has no entries")
	}
}

// history returns the operations that follow the last gap in the history, and the first batch after that gap.
func (c *foundedCluster) history(client *pbftclient.Client) (ops []pbftclient.Executed, from uint64) {
	from = 1
	for executed, err := range client.History(c.ctx, from) {
		if gap, ok := errors.AsType[*pbftclient.GapError](err); ok {
			ops = nil
			from = gap.Last + 1
			continue
		}
		c.must(err)
		ops = append(ops, executed)
	}
	return ops, from
}

// observeRequests notes the history with its results, and what the cluster remembers of each client's last request.
func (c *foundedCluster) observeRequests(admin *pbftclient.Client, s *contents) {
	history, from := c.history(admin)
	s.note(from, "the first batch of the history")

	// A cluster that was restored without its history still remembers the requests that the release listed.
	last := map[string]uint64{}
	if c.has("log.json") {
		for text := range bytes.Lines(c.read("log.json")) {
			var line feedLine
			c.must(json.Unmarshal(text, &line))
			last[line.Client] = line.Number
		}
	}

	next, stop := iter.Pull2(admin.FollowLog(c.ctx, pbftclient.Position{Batch: from}))
	defer stop()
	for i, executed := range history {
		entry, err, _ := next()
		c.must(err)
		s.note(fmt.Sprintf("%d %s %d %q", executed.N, executed.Client, executed.Number, executed.Op), "request %d", i)
		s.note(fmt.Sprintf("%v %q %t", entry.Time, entry.Result, entry.NoResult), "the result at %v", entry.Position)
		last[executed.Client] = executed.Number
	}

	for id, number := range last {
		session, err := admin.Session(id)
		c.must(err)
		outcome, err := session.Outcome(c.ctx, number)
		c.must(err)
		outcome.Session = 0 // Before version 4, the cluster cannot prove the session of a retired id's request.
		s.note(outcome, "the outcome of request %d of %s", number, id)
	}
}

// observeAdministration notes the members, the grants, the spaces, the program and the audit trail.
func (c *foundedCluster) observeAdministration(admin *pbftclient.Client, s *contents) {
	members, err := admin.Membership(c.ctx)
	c.must(err)
	version := members.Config.RulesVersion
	s.note(members.Voters, "the list of voters")
	for _, value := range members.Config.Shared() {
		if value.Name != rules.RulesVersionName {
			s.note(value.Value, "the setting %s", value.Name)
		}
	}

	grants, err := admin.Grants(c.ctx)
	c.must(err)
	for _, grant := range grants {
		if grant.Rights == 0 { // The raise lowers the ids of a revoked name to those that it has used.
			grant.IDs = 0
		}
		s.note(grant, "the grant to %s", grant.Name)
	}

	if version >= rules.SpacesSince {
		spaces, err := admin.Spaces(c.ctx)
		c.must(err)
		for _, space := range spaces {

			s.note(space.Space, "the space %s", space.Prefix) // The bytes in use depend on the rules.
		}
	}

	if c.cfg.StateMachine == "program" {
		program, err := admin.ActiveProgram(c.ctx)
		c.must(err)
		s.note(program, "the active program")
	}

	if version >= rules.AuditSince {
		for act, err := range admin.Audit(c.ctx, 0) {
			c.must(err)
			if act.Kind == "seal" || act.Kind == "restore" { // These get their date from the next batch.
				act.Time = time.Time{}
				act.Batch = 0
			}
			s.trail = append(s.trail, fmt.Sprint(act))
		}
	}
}

// expectContents checks that the cluster has lost nothing, and has gained nothing but acts in the audit trail.
func (c *foundedCluster) expectContents(when string, want *contents) {
	c.t.Helper()
	got := c.observe()

	subjects := maps.Clone(want.facts)
	maps.Copy(subjects, got.facts)
	differences := 0
	for _, subject := range slices.Sorted(maps.Keys(subjects)) {
		now, exists := got.facts[subject]
		then, existed := want.facts[subject]
		if now == then && exists == existed {
			continue
		}
		if differences++; differences > 10 {
			c.t.Fatalf("%s, there are further differences", when)
		}
		c.t.Errorf("%s, %s is %.300s, but it was %.300s", when, subject, cmp.Or(now, "missing"), cmp.Or(then, "missing"))
	}

	if len(got.trail) < len(want.trail) || !slices.Equal(got.trail[:len(want.trail)], want.trail) {
		c.t.Errorf("%s, the audit trail is\n%v\nbut it was\n%v", when, got.trail, want.trail)
	}
}

// checkReleasedFeeds compares the log and the events with what the release printed, if the sample has that.
func (c *foundedCluster) checkReleasedFeeds() {
	if c.has("log.json") {
		c.checkLog(c.admin())
	}
	if c.has("events.json") && len(c.read("events.json")) > 0 {
		c.checkEvents(c.admin())
	}
}
