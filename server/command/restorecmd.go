package command

import (
	"bytes"
	"cmp"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/offline"
	"github.com/pbft-go/pbft/server/statemachine"
)

// restoration holds the arguments of "recover restore", or of an import.
type restoration struct {
	options // options locates this host's configuration and replica.
	file    string
	from    string
	hosts   []string
	bases   []string
	history bool
	changes []config.Value // changes holds the agreed values that a whole cluster gets in place of the backup's.
	dryRun  bool
	fill    func(statemachine.State) error // fill replaces the backup in an import.

	rollbackFlags
	adminEdits []config.Value // adminEdits holds the flags that replace or remove administrators of a whole cluster.
}

func (r *restoration) defineSources(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.StringVar(&r.from, "from", "", "configuration `OLD` of the cluster that was backed up")
	fs.StringSliceVar(&r.bases, "base", nil, "the earlier backups `FILE,…` that an increment builds on, in any order")
	fs.BoolVar(&r.history, "history", true, "restore the history, if the backup has it")
	r.defineRollback(fs, "the `TIME` from which the floor is derived, or now (default: that in --id)")
}

// An openBackup is a backup whose header has been verified.
type openBackup struct {
	args  *restoration
	name  string
	from  *config.Config
	app   statemachine.StateMachine // app must accept the restored state, unless it is nil.
	head  *backup.Reader            // head has read only the header.
	whole io.Reader                 // whole reads the backup from its first byte.

	// An import leaves these empty.
	plan     rollbackPlan
	evidence offline.Evidence
}

// withBackup verifies the header of the backup, prints what the user should know before relying on
// it, and calls restore.
func (p *program) withBackup(r *restoration, restore func(*openBackup) error) (err error) {
	b := &openBackup{args: r, name: "the backup"}
	b.from, err = config.Load(r.from)
	if err != nil {
		return cli.BadConfig(err)
	}
	in := p.stdin
	if r.file != "-" {
		f, err := os.Open(r.file)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		in = f
		b.name = r.file
	}
	var start bytes.Buffer // start keeps the header, because standard input cannot be read twice.
	b.head, err = backup.NewReader(io.TeeReader(in, &start), b.from)
	if err != nil {
		return b.explain(err)
	}
	b.app = p.appOrStandIn(b.head.Header.Setting("state_machine"))
	// An embedded replica may run an application of its own under a built-in name.
	version := rules.VersionsOf(config.EncodeValues(b.head.Header.Latest())).App
	if version > statemachine.MaxVersion(b.app) {
		p.warnAll([]string{fmt.Sprintf("the backup has app_version %d, so this server can neither run the new cluster "+
			"nor check that the application accepts its state", version)})
		b.app = nil
	}
	b.whole = io.MultiReader(&start, in)
	p.warnAll(b.head.Warnings(r.from))
	return restore(b)
}

func (p *program) warnAll(warnings []string) {
	for _, w := range warnings {
		p.names.Notef(p.stderr, "warning: %s", w)
	}
}

// restore creates the data directories of the replicas in keys, which maps their indices to their key files.
func (b *openBackup) restore(next *config.Config, keys map[int]string) (*offline.Restored, error) {
	changesApp := b.args.fill != nil || next.StateMachine != b.head.Header.Setting("state_machine")
	if app, err := apps.Builtin.Find(next.StateMachine); err == nil && changesApp {
		b.app = app.New() // An import or a conversion is always for a built-in application.
	}
	o := offline.RestoreOptions{
		Backup: b.whole, Bases: b.args.bases, SkipHistory: !b.args.history, From: b.from, Config: next, KeyFiles: keys,
		Fill: b.args.fill, Rollback: b.plan.time(), Bar: b.plan.barred(), StateMachine: b.app,
	}
	done, err := offline.Restoring{RestoreOptions: o, Evidence: b.evidence}.Restore()
	if err != nil {
		return nil, b.explain(err)
	}
	return done, nil
}

// explain adds the backup's name to an error and, if the backup is damaged, advice on what to do.
func (b *openBackup) explain(err error) error {
	if _, damaged := errors.AsType[*backup.DamageError](err); damaged {
		err = fmt.Errorf("%w; use another copy of it, or another backup", err)
	}
	return fmt.Errorf("%s: %w", b.name, err)
}

// restoreCluster creates all the files of a new cluster in dir.
func (p *program) restoreCluster(r *restoration, b *openBackup, dir string) error {
	b.plan = newRollbackPlan(cmp.Or(r.at, present()), r.bar)
	if r.dryRun {
		return p.rehearseCluster(r, b, dir)
	}
	next, err := r.newConfig(b, dir)
	if err != nil {
		return err
	}
	done, err := r.createCluster(b, dir, next)
	if err != nil {
		return err
	}
	admin := ""
	switch {
	case next.AdminQuorum > 1:
		admin = fmt.Sprintf("one of %d administrators, of whom %d must approve a change", len(next.Admins), next.AdminQuorum)
		defer p.warnOfOneParty(dir, next) // The warning comes last, so that it is not overlooked.
	case next.Signed():
		admin = soleAdmin
	}
	outcome := offline.OutcomeOf(done.Replicas[0])
	p.printMade(dir, next.Nodes, admin, r.hosts != nil, next.StateMachine, outcome.HasSpaces)
	fmt.Fprintf(p.stdout, "\nThe new cluster begins with %s.\n%s\nThese settings come from the backup:\n\n%s",
		done.Backup, laterAnswersDropped, r.describeSettings(b))
	if next.HadPasswords {
		fmt.Fprintf(p.stdout, "\nThe data needs passwords, which no backup holds. Copy the old cluster's %s into %s.\n",
			users.ImportedFile, escape.ShellWord(dir))
	}
	fmt.Fprintln(p.stdout)
	p.reportRollback(p.stdout, outcome, filepath.Join(dir, defaultConfig))
	if next.Signed() {
		fmt.Fprintf(p.stdout, "\n%s is the key of an additional administrator, %s.\n", adminKey, next.Admins[0])
	}
	if r.hosts != nil {
		fmt.Fprintf(p.stdout, "\nAlso give each host its own subdirectory of %s, such as data/0 for replica 0.\n",
			escape.ShellWord(filepath.Join(dir, dataName)))
	}
	p.warnAll(done.Warnings)
	p.adviseRestoreForKeys(done, dir, false)
	return p.emitRestored(r, b, done, new(clusterAsJSON(filepath.Join(dir, defaultConfig), next)))
}

// dataDirs returns the directories in which the replicas of some configurations would have their data on this machine.
func dataDirs(files []*config.Config) (dirs []string) {
	for _, c := range files {
		for i := range c.Nodes {
			if dir, err := c.LocateData(i); err == nil && !slices.Contains(dirs, dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	return dirs
}

// laterAnswersDropped follows the description of a backup that is being restored.
const laterAnswersDropped = "Every request that was answered after that state is dropped."

// warnOfOneParty warns that a cluster of several organisations is now controlled by the one party that has restored it.
func (p *program) warnOfOneParty(dir string, next *config.Config) {
	p.warnAll([]string{
		fmt.Sprintf("this cluster needs %d administrators for every change, but you now hold the keys of all %d replicas, "+
			"which is enough to control it alone, and the key of an additional administrator",
			next.AdminQuorum, len(next.Nodes)),
		fmt.Sprintf("unless the other organisations trust you with that, delete %s and have each of them restore its own "+
			"replica with \"recover restore\" (\"Restore a backup\" in docs/recovery.md)",
			escape.ShellWord(dir)),
		fmt.Sprintf("you cannot administer this cluster with %s alone; for a drill, delete %s, and repeat the command "+
			"with --set admin_quorum=1", adminKey, escape.ShellWord(dir)),
	})
}

// newConfig returns the configuration of the new cluster, which has no keys yet. The shared settings come from the
// backup, where they are certified, because the old configuration file may be older or newer than the backup.
func (r *restoration) newConfig(b *openBackup, dir string) (*config.Config, error) {
	next, err := b.from.WithShared(config.EncodeValues(b.head.Header.Latest()))
	if err != nil {
		return nil, b.explain(fmt.Errorf("cannot read its settings: %w", err))
	}
	next = founding.Final(next)
	for _, v := range r.adminEdits {
		if err := new(edits).edit(next, v.Name, v.Value); err != nil {
			return nil, cli.Misused(fmt.Errorf("--%s: %w", v.Name, err))
		}
	}

	hosts := r.hosts
	if hosts == nil {
		hosts = slices.Repeat([]string{"localhost"}, next.NumReplicas())
	}
	nodes, err := nodesOf(hosts)
	if err != nil {
		return nil, cli.Misused(err)
	}
	data, err := filepath.Abs(filepath.Join(dir, dataName))
	if err != nil {
		return nil, err
	}
	fresh, err := config.Parse(filepath.Join(dir, defaultConfig), configOf(nodes, "", data))
	if err != nil {
		return nil, cli.BadConfig(err)
	}
	owners := founding.Owners(next) // The new cluster closes the gaps that removed replicas have left.
	for i, m := range clusterAsJSON("", next).Members {
		if name := owners[strconv.Itoa(m.Index)]; name != "" {
			delete(owners, strconv.Itoa(m.Index))
			owners[strconv.Itoa(i)] = name
		}
	}
	next.Organisations = owners.String()
	next.ClusterID = fresh.ClusterID
	next.Nodes = fresh.Nodes
	next.DataDir = data
	next.Epoch = 1
	next.Sealed = nil
	next.Durability = config.Disk
	next.ClusterState = fresh.ClusterState
	next.FormerIDs = append([]crypto.ClusterID{b.head.Header.Cluster}, b.from.FormerIDs...)

	before := *next
	for _, v := range r.changes {
		if err := setAgreed(next, v.Name, v.Value); err != nil {
			return nil, cli.Misused(fmt.Errorf("--set: %w", err))
		}
	}
	return next, chooseQuorum(&before, next, slices.ContainsFunc(r.changes, isQuorum))
}

// describeSettings lists the settings in the backup, and those that a whole cluster gets instead.
func (r *restoration) describeSettings(b *openBackup) string {
	text := b.head.Header.DescribeSettings()
	for _, v := range r.changes {
		text += fmt.Sprintf("\nThe flag --set changes %s to %s.\n", v.Name, v.Value)
		if v.Name == "state_machine" && offline.Converts(b.head.Header.Setting(v.Name), v.Value) {
			text += "With that, own_spaces goes, and max_batch and app_version get the values that programs need.\n"
		}
	}
	return text
}

// createCluster creates either all the files of a cluster, or none.
func (r *restoration) createCluster(b *openBackup, dir string, next *config.Config) (_ *offline.Restored, err error) {
	target, err := openClusterDir(dir)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, target.abandon())
		}
	}()
	file := filepath.Join(dir, defaultConfig)
	if err := makeKeys(file, next.Nodes); err != nil {
		return nil, err
	}
	if next.Signed() {
		admin, err := keys.MakeClient(filepath.Join(dir, adminKey), request.AdminClient)
		if err != nil {
			return nil, err
		}
		next.Admins = append([]string{crypto.FormatPublicKey(admin.Public().(ed25519.PublicKey))}, next.Admins...)
	}
	if _, err := textOf(file, next); err != nil { // Fail early, before the state is read.
		return nil, err
	}
	keys := make(map[int]string)
	for i := range next.Nodes {
		keys[i] = keyFile(file, i)
	}
	done, err := b.restore(next, keys)
	if err != nil {
		return nil, err
	}
	for _, s := range done.Replicas {
		next.Sealed = append(next.Sealed, s.Vote)
	}
	if r.hosts != nil {
		next.DataDir = dataName
	}
	text, err := textOf(file, next)
	if err != nil {
		return nil, err
	}
	return done, target.commit(text)
}

// textOf returns a configuration as YAML, after checking that the text is valid.
func textOf(file string, c *config.Config) ([]byte, error) {
	text, err := c.YAML()
	if err == nil {
		_, err = config.Parse(file, text)
	}
	if err != nil {
		return nil, cli.BadConfig(err)
	}
	return text, nil
}
