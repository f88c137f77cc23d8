package offline

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file compares the outcome of a rollback with what one host knows of the time after its state. That knowledge is
// private. It can keep the host from voting, but never reaches the state, so it need not be trusted.

// Evidence is what a host knows.
type Evidence struct {
	Newer []string // Newer names the records that the operator has given: see RestoreOptions.Newer.
	Found []string // Found names the directories in which the host may have data of the cluster.
	// Files holds the host's configurations. The first can also verify backups, and names the clusters that came before.
	Files []*config.Config
	Keep  []string // Keep holds the public keys that the operator wants back, whatever the evidence says.

	// Now is the host's clock, with which the time of the rollback is compared. If it is nil, any time is accepted.
	Now func() time.Time
	// Last is the time of the last rollback that the host has finished.
	Last time.Time
}

// A Role says what a key is used for.
type Role int

// These are the roles, in the order in which they are reported.
const (
	Administrator Role = iota
	Replica
	Client
)

// A Revival is a key that would come back, although the host knows that it was revoked or replaced.
type Revival struct {
	Role Role
	Key  string
	// Name is the name of a client, the index of a replica, or the organisation of an administrator, if it has one.
	Name string
	// Successor is the key that has taken the place of an administrator's or a replica's, if that is known.
	Successor string
	// Lacking is set if no client has the key in the state. A faulty replica could replay its grant.
	Lacking bool
	// Source names the file or the directory that shows the change.
	Source string
}

// String describes the revival in a sentence.
func (r Revival) String() string {
	who := "the administrator " + rules.Owners{r.Key: r.Name}.Label(r.Key)
	switch r.Role {
	case Administrator:
	case Replica:
		who = fmt.Sprintf("the key %s of replica %s", r.Key, r.Name)
	case Client:
		who = fmt.Sprintf("the key %s of client %+q", r.Key, r.Name)
	}

	what := "was revoked or replaced"
	if r.Lacking {
		what = "was granted in a lost batch, which a faulty replica could replay, and then revoked or replaced"
	}
	return escape.Printable(fmt.Sprintf("according to %s, %s %s", r.Source, who, what))
}

// A RevivalError lists the keys for which the operator has yet to choose.
type RevivalError struct{ Revivals []Revival }

func (e *RevivalError) Error() string {
	lines := []string{"keys that have been revoked or replaced would come back:"}
	for _, r := range e.Revivals {
		lines = append(lines, r.String())
	}
	return strings.Join(lines, "\n  ")
}

// Review compares an outcome with the evidence, and returns what the operator should know. If a key would come back
// that is not in Keep, the error is a *RevivalError.
func (v Evidence) Review(o *Outcome) (warnings []string, err error) {
	records, err := v.read(o.past.cluster)
	if err != nil {
		return nil, err
	}
	return v.review(o, records)
}

// A review is one comparison of an outcome with the evidence.
type review struct {
	*Outcome
	revivals map[string]Revival // revivals holds the first finding for each role and key.
	warnings []string
	noted    map[string]bool
}

func newReview(o *Outcome) *review {
	return &review{Outcome: o, revivals: map[string]Revival{}, noted: map[string]bool{}}
}

// sorted returns the revivals in the order of their roles and keys.
func (r *review) sorted() (all []Revival) {
	for _, id := range slices.Sorted(maps.Keys(r.revivals)) {
		all = append(all, r.revivals[id])
	}
	return all
}

func (v Evidence) review(o *Outcome, records []record) (warnings []string, err error) {
	if err := v.checkTime(o, records); err != nil {
		return nil, err
	}

	r := newReview(o)
	for _, record := range records {
		r.compareRecord(record)
	}
	for _, file := range v.Files {
		r.compareFile(file)
	}
	r.noteDropped(records)

	var open []Revival
	for _, revival := range r.sorted() {
		if slices.Contains(v.Keep, revival.Key) {
			r.warnings = append(r.warnings, revival.String()+", but you have chosen to keep it")
		} else {
			open = append(open, revival)
		}
	}

	// A client's manager can revoke any number of keys, and must not be able to block a recovery with them.
	isLacking := func(x Revival) bool { return x.Lacking }
	if len(open)+len(o.barred) > MaxBarred && slices.ContainsFunc(open, isLacking) {
		open = slices.DeleteFunc(open, isLacking)
		r.warnings = append(r.warnings, fmt.Sprintf("more keys were granted and revoked in the lost batches than the %d "+
			`that a rollback can bar; a faulty replica could replay their grants, so watch "pbft audit"`, MaxBarred))
	}
	if len(open) > 0 {
		return nil, &RevivalError{Revivals: open}
	}
	return r.warnings, nil
}

func (v Evidence) checkTime(o *Outcome, records []record) error {
	if v.Now == nil {
		return nil
	}

	lastUS := max(v.Last.UnixMicro(), o.past.rollback.TimeUS)
	for _, record := range records {
		lastUS = max(lastUS, record.rollback.TimeUS)
	}
	err := CheckTime(o.Time, time.UnixMicro(lastUS), v.Now())
	if !errors.Is(err, errBeginAgain) {
		return err
	}

	// A cluster may have run under the id that came with a restore's time.
	how := "with --rollback now"
	if o.Config.ClusterID != o.past.cluster {
		how = "without --id and --rollback"
	}
	return fmt.Errorf("%w %s, and send the others the command that this prints", err, how)
}

// note adds a warning, unless another record has said the same.
func (r *review) note(source, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !r.noted[text] {
		r.noted[text] = true
		r.warnings = append(r.warnings, escape.Printable("according to "+source+", "+text))
	}
}

func (r *review) add(revival Revival) {
	id := fmt.Sprint(revival.Role, revival.Key)
	if _, known := r.revivals[id]; !known {
		r.revivals[id] = revival
	}
}

// noteDropped says how far the cluster had got, according to each named record and the furthest of those found.
func (r *review) noteDropped(records []record) {
	furthest := record{last: r.past.last}
	var ranges []record
	for _, x := range records {
		switch {
		case x.cluster != r.past.cluster:
		case x.named:
			ranges = append(ranges, x)
		case x.last > furthest.last:
			furthest = x
		}
	}
	if furthest.name != "" {
		ranges = append(ranges, furthest)
	}

	// A seal names the requests that it drops by itself.
	restores := r.Config.ClusterID != r.past.cluster
	for _, x := range ranges {
		if x.last <= r.past.last {
			r.note(x.name, "the cluster reached batch %d, which the state includes; if it got further, all later "+
				"revocations are undone", x.last)
		} else if restores && x.last < math.MaxUint64 {
			r.note(x.name, "the restore drops the batches after %d, up to at least %d, and the requests in them would be "+
				"lost; a seal keeps them, as long as one replica has its data (docs/recovery.md)", r.past.last, x.last)
		}
	}
}

// laterActs returns the acts of a record that the state lacks. Comparing the trails, rather than the numbers of their
// batches, also works for a record from another history, or from a cluster that has been restored since. whole is false
// if the rules have not kept all of those acts.
func (r *review) laterActs(x record) (later []request.Act, whole bool) {
	shared := 0
	for shared < min(len(x.acts), len(r.past.acts)) && isSameAct(x.acts[shared], r.past.acts[shared]) {
		shared++
	}
	later = x.acts[shared:]

	hasNoTrail := slices.ContainsFunc(x.acts, func(a request.Act) bool { return a.Kind == request.ActPresent })
	beginsLater := slices.ContainsFunc(later, func(a request.Act) bool { return a.Kind == request.ActStart })
	return later, !hasNoTrail && !beginsLater
}

func isSameAct(a, b request.Act) bool {
	return a.Batch == b.Batch && a.Kind == b.Kind && a.Client == b.Client && slices.Equal(a.Changes, b.Changes)
}

func (r *review) compareRecord(x record) {
	if x.unread != nil {
		r.warnings = append(r.warnings, fmt.Sprintf("cannot look for later revocations in %s: %v", x.name, x.unread))
		return
	}
	if r.Revision > 0 && x.revision >= r.Revision {
		r.note(x.name, "etcd's revision has been as high as %d, but the new one is %d; before you start a proxy, run "+
			"\"pbft bump-revision %d\"", x.revision, r.Revision, x.revision-r.Revision+1_000_000_000)
	}

	// The state cannot depend on this record, so it knows nothing of a rollback that went back further than its own.
	if x.rollback.Happened() && x.rollback.First < r.past.rollback.Then(0, r.past.last).First {
		r.note(x.name, "an earlier recovery has used the batches after %d for other requests; the new cluster cannot "+
			"tell, so whoever follows a feed from a plain position must begin afresh", x.rollback.First)
	}

	later, whole := r.laterActs(x)
	if !whole && x.cluster == r.past.cluster && x.last <= r.past.last {
		return
	}

	// With all later acts, a key was taken away only if one of them names it. Otherwise its absence is all that shows.
	end := powersAfter(x.acts)
	named := keysIn(later)
	mayBeGone := func(key string) bool { return named[key] || !whole }
	r.compareClients(x, end, mayBeGone)
	r.compareMembers(x, end, mayBeGone, whole)

	if whole && r.Config.ClusterID == r.past.cluster {
		r.compareLacking(x, end, later)
	}
	for _, a := range later {
		if a.Batch > 0 && (a.Kind == request.ActSpace || a.Kind == request.ActChange || a.Kind == request.ActProgram) {
			r.note(x.name, "the state lacks act %d (%s): %v", a.Serial, a.Kind, a.Changes)
		}
	}
}

// compareClients finds the clients that would get back their keys, or some of their rights.
func (r *review) compareClients(x record, end powers, mayBeGone func(key string) bool) {
	for _, g := range r.Grants {
		key := crypto.FormatPublicKey(g.Key[:])
		if !mayBeGone(key) {
			continue
		}

		if later := end.grants[g.Name]; later.key != key {
			r.add(Revival{Role: Client, Key: key, Name: g.Name, Source: x.name})
		} else if lost := g.Rights &^ later.rights; lost != 0 {
			r.note(x.name, `client %+q gets back the rights %s, which it had lost; "pbft grant" takes them away again`,
				g.Name, lost)
		}
	}
}

// compareLacking finds the keys that lost batches have granted, and have taken away again.
func (r *review) compareLacking(x record, end powers, later []request.Act) {
	settled := map[string]bool{}
	for _, key := range r.barred {
		settled[key] = true
	}
	for _, g := range r.Grants {
		settled[crypto.FormatPublicKey(g.Key[:])] = true
	}
	for _, g := range end.grants {
		settled[g.key] = true
	}

	for _, a := range later {
		if key := grantIn(a).key; key != "" && !settled[key] {
			r.add(Revival{Role: Client, Key: key, Name: a.Client, Lacking: true, Source: x.name})
		}
	}
}

// compareMembers finds the administrators and the replicas that would get back their keys.
func (r *review) compareMembers(x record, end powers, mayBeGone func(key string) bool, whole bool) {
	// Without all acts, a record cannot tell a key that it has lost from one that the operators are introducing.
	old := slices.Collect(maps.Values(rules.ValuesOf(r.past.settings)))
	comesBack := func(key string) bool { return key != "" && mayBeGone(key) && (whole || slices.Contains(old, key)) }

	for _, key := range r.Config.Admins {
		if comesBack(key) && !slices.Contains(end.admins, key) {
			r.addAdmin(key, end.admins, end.owners, x.name)
		}
	}

	replicas := slices.Collect(maps.Values(end.replicas))
	for i, n := range r.Config.Nodes {
		if comesBack(n.Key) && !slices.Contains(replicas, n.Key) {
			index := strconv.Itoa(i)
			r.add(Revival{Role: Replica, Key: n.Key, Name: index, Successor: end.replicas[index], Source: x.name})
		}
	}
}

// addAdmin reports an administrator whom a later list lacks. owners holds the organisations of that list.
func (r *review) addAdmin(key string, later []string, owners rules.Owners, source string) {
	organisation := rules.ParseOwners(r.Config.Organisations)[key]
	revival := Revival{Role: Administrator, Key: key, Name: organisation, Source: source}

	// The successor is a guess, which the operators confirm with its owner.
	newcomers := slices.DeleteFunc(rules.Without(later, r.Config.Admins), func(newcomer string) bool {
		isTaken := func(other Revival) bool { return other.Successor == newcomer }
		return owners[newcomer] != organisation || slices.ContainsFunc(slices.Collect(maps.Values(r.revivals)), isTaken)
	})
	if len(newcomers) > 0 {
		revival.Successor = newcomers[0]
	}
	r.add(revival)
}

// compareFile finds the administrators that a configuration lacks, unless it is known to be older than the state.
func (r *review) compareFile(file *config.Config) {
	descends := slices.Contains(file.FormerIDs, r.past.cluster)
	if len(file.Admins) == 0 || (file.ClusterID != r.past.cluster && !descends) || (!descends && r.isOlder(file)) {
		return
	}

	old := r.past.admins()
	for _, key := range rules.Without(r.Config.Admins, file.Admins) {
		if slices.Contains(old, key) {
			r.addAdmin(key, file.Admins, rules.ParseOwners(file.Organisations), file.File)
		}
	}
}

// isOlder reports whether a configuration of the state's cluster dates from before the state.
func (r *review) isOlder(file *config.Config) bool {
	values := rules.ValuesOf(r.past.settings)
	if epoch, _ := strconv.ParseUint(values["epoch"], 10, 64); file.Epoch != epoch {
		return file.Epoch < epoch
	}
	if file.RulesVersion < rules.VersionsOf(r.past.settings).Rules {
		return true
	}

	var p powers
	wasOnce := false
	former := map[string]bool{}
	for _, key := range r.past.formerAdmins {
		former[key] = true
	}
	for _, a := range r.past.acts {
		p.apply(a)
		wasOnce = wasOnce || slices.Equal(p.admins, slices.Sorted(slices.Values(file.Admins)))
		for _, key := range p.admins {
			former[key] = true
		}
	}

	// A file that has been updated may have returned to an earlier list, because an administrator came and went.
	untouched := file.ClusterState != config.Existing
	isWithdrawn := func(key string) bool { return former[key] && !slices.Contains(r.past.admins(), key) }
	return (untouched && wasOnce) || slices.ContainsFunc(file.Admins, isWithdrawn)
}
