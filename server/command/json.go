package command

import (
	"cmp"
	"encoding/hex"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/server/backup"
	"github.com/pbft-go/pbft/server/internal/offline"
)

// This file holds the output of the subcommands with --json. docs/reference/scripting.md is generated from its types.

// reporting adds --json to each command. With that flag, the human-readable text that a command prints to p.stdout is
// discarded, and standard output holds only the value that the command passes to emit.
func (p *program) reporting(commands ...*cobra.Command) []*cobra.Command {
	for _, cmd := range commands {
		p.reporting(cmd.Commands()...)
		asJSON := cli.JSONFlag(cmd)
		run := cmd.RunE
		cmd.RunE = func(cmd *cobra.Command, args []string) error {
			if *asJSON {
				p.json = p.stdout
				p.stdout = io.Discard
				defer func() {
					p.stdout = p.json
					p.json = nil
				}()
			}
			return run(cmd, args)
		}
	}
	return commands
}

// emit prints a command's result if it runs with --json.
func (p *program) emit(v any) error {
	if p.json == nil {
		return nil
	}
	return cli.WriteJSON(p.json, v)
}

// clusterJSON describes the files of a new cluster.
type clusterJSON struct {
	Config      string       `json:"config"` // Config is the path of the configuration file.
	ClusterID   string       `json:"cluster_id,omitempty"`
	Members     []memberJSON `json:"members"`
	Admins      []string     `json:"admins"`
	AdminQuorum int          `json:"admin_quorum"`
}

type memberJSON struct {
	Index    int    `json:"index"`
	Address  string `json:"address"`
	PeerPort int    `json:"peer_port"`
	Key      string `json:"key,omitempty"`
}

func clusterAsJSON(file string, c *config.Config) clusterJSON {
	out := clusterJSON{
		Config: file, ClusterID: hex.EncodeToString(c.ClusterID[:]), Admins: cli.List(c.Admins),
		AdminQuorum: max(c.AdminQuorum, 1),
	}
	for i, n := range c.Nodes {
		if !n.Removed {
			out.Members = append(out.Members, memberJSON{Index: i, Address: n.Addr(), PeerPort: n.PeerPort, Key: n.Key})
		}
	}
	return out
}

// emitCluster emits the cluster that a configuration file describes.
func (p *program) emitCluster(file string) error {
	if p.json == nil {
		return nil
	}
	c, err := config.Load(file)
	if err != nil {
		return err
	}
	return p.emit(clusterAsJSON(file, c))
}

// fingerprintJSON is the output of assemble and fingerprint.
type fingerprintJSON struct {
	Fingerprint string `json:"fingerprint"`
	clusterJSON
	Settings   map[string]string `json:"settings"`
	OwnReplica int               `json:"own_replica"` // OwnReplica is your index, or -1 without the key file.
	OwnAdmin   int               `json:"own_admin"`   // OwnAdmin is your key's index among the admins, or -1.
	Warnings   []string          `json:"warnings"`
}

// emitFingerprint emits what an organisation must check before it starts its replica.
func (p *program) emitFingerprint(
	file string, c *config.Config, own ownKeys, settings []config.Value, fingerprint string,
) error {
	return p.emit(fingerprintJSON{
		Fingerprint: fingerprint,
		clusterJSON: clusterAsJSON(file, c),
		Settings:    cli.Settings(settings),
		OwnReplica:  own.replica,
		OwnAdmin:    own.admin,
		Warnings:    cli.List(p.warningsOf(c, own)),
	})
}

// descriptionJSON is the output of describe.
type descriptionJSON struct {
	Description string `json:"description"` // Description is the text to send to the others. It is new each time.
}

// emitDescription emits an organisation's description.
func (p *program) emitDescription(d *founding.Description) error {
	return p.emit(descriptionJSON{string(d.Text())})
}

// configJSON is the output of config.
type configJSON struct {
	Config        map[string]any `json:"config"` // Config holds the effective settings.
	MaxFaulty     int            `json:"max_faulty"`
	NeedsInsecure bool           `json:"needs_insecure"`
	Notes         []string       `json:"notes"`
}

// emitConfig emits a configuration, given its YAML text.
func (p *program) emitConfig(c *config.Config, text []byte) error {
	var values map[string]any
	if err := yaml.Unmarshal(text, &values); err != nil {
		return err
	}

	// An id that happens to have only decimal digits must not turn into a number.
	former := make([]string, len(c.FormerIDs))
	for i, id := range c.FormerIDs {
		former[i] = hex.EncodeToString(id[:])
	}
	values["cluster_id"] = hex.EncodeToString(c.ClusterID[:])
	values["former_ids"] = former

	return p.emit(configJSON{
		Config: values, MaxFaulty: c.F(), NeedsInsecure: c.CheckAddresses(false) != nil, Notes: cli.List(c.Notes),
	})
}

// checkJSON is the output of check.
type checkJSON struct {
	Valid bool `json:"valid"`
	// Error says why the directory is invalid. Only a valid one has the fields that describe the data.
	Error string `json:"error,omitempty"`
	*contentsJSON
	// Report holds the lines that the command prints without --json.
	Report []string `json:"report"`
}

// contentsJSON describes a valid data directory.
type contentsJSON struct {
	Replica   int    `json:"replica"`
	ClusterID string `json:"cluster_id"`
	Epoch     uint64 `json:"epoch"`
	Voters    []int  `json:"voters"`
	Saved     uint64 `json:"saved"` // Saved is the last batch in the saved state.
	Keys      int    `json:"keys"`  // Keys counts the entries in that state.
	Clients   int    `json:"clients"`
	View      uint64 `json:"view"`
	Committed uint64 `json:"committed"` // Committed is the last committed batch.
}

// check examines a data directory, and reports the result whether or not it is damaged.
func (p *program) check(dir string) error {
	var text strings.Builder
	x, err := offline.Examine(dir, io.MultiWriter(p.stdout, &text))
	out := checkJSON{Valid: err == nil, Report: linesOf(text.String())}
	if err != nil {
		out.Error = err.Error()
	} else {
		out.contentsJSON = &contentsJSON{
			Replica:   x.Replica,
			ClusterID: hex.EncodeToString(x.Cluster[:]),
			Epoch:     x.Epoch,
			Voters:    x.Voters,
			Saved:     x.Saved,
			Keys:      x.Keys,
			Clients:   x.Clients,
			View:      x.View,
			Committed: x.Committed,
		}
	}
	return cmp.Or(p.emit(out), err)
}

// linesOf splits a text into its lines, without the surrounding white space.
func linesOf(text string) []string {
	lines := []string{}
	for line := range strings.Lines(text) {
		lines = append(lines, strings.TrimSpace(line))
	}
	return lines
}

// comparisonJSON is the output of compare.
type comparisonJSON struct {
	// Same is true if all batches from first to last had the same outcomes.
	Same  bool   `json:"same"`
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	// Executed is true if they were executed again.
	Executed bool `json:"executed"`
	// Unchecked is the first batch that was left out.
	Unchecked uint64 `json:"unchecked,omitempty"`
	// Batch is the first batch that differs.
	Batch uint64 `json:"batch,omitempty"`
	// Key is the first key that differs in it.
	Key        *string `json:"key,omitempty"`
	KeyBase64  []byte  `json:"key_base64,omitempty"`
	Difference string  `json:"difference,omitempty"`
}

// emitComparison emits the result of compare.
func (p *program) emitComparison(c *offline.Comparison) error {
	out := comparisonJSON{
		Same:       c.Batch == 0 && c.Unchecked == 0,
		First:      c.First,
		Last:       c.Last,
		Executed:   c.Executed,
		Unchecked:  c.Unchecked,
		Batch:      c.Batch,
		KeyBase64:  c.Key,
		Difference: c.Difference,
	}
	if c.Key != nil {
		out.Key = cli.Text(c.Key)
	}
	return p.emit(out)
}

// stateJSON describes the state with which a sealed or restored replica begins.
type stateJSON struct {
	DryRun bool   `json:"dry_run"`
	N      uint64 `json:"n"`               // N is the last batch in the state.
	State  string `json:"state,omitempty"` // State is the state's digest.
	Dir    string `json:"dir"`             // Dir is the new directory.
	Vote   string `json:"vote,omitempty"`  // Vote is the text to send to the other organisations.

	Rollback *rollbackJSON `json:"rollback,omitempty"` // Rollback is set if answered writes may be lost.
}

// rollbackJSON describes a recovery that may lose answered writes.
type rollbackJSON struct {
	Time     string   `json:"time"`
	Floor    int64    `json:"floor"`
	Revision int64    `json:"revision,omitempty"` // Revision is etcd's new revision.
	Admins   []string `json:"admins"`             // Admins lists the administrators who will have access.
	Clients  []string `json:"clients"`            // Clients lists the clients that will have access.
}

func stateAsJSON(s *offline.Sealed) stateJSON {
	state := stateJSON{N: s.N, State: s.State.Hex(), Dir: s.Dir, Vote: s.Vote}
	if o := offline.OutcomeOf(s); o != nil {
		state.Rollback = &rollbackJSON{
			Time: offline.FormatTime(o.Time), Floor: o.Floor, Revision: o.Revision,
			Admins: cli.List(o.Config.Admins), Clients: []string{},
		}
		for _, g := range o.Grants {
			state.Rollback.Clients = append(state.Rollback.Clients, g.Name)
		}
	}
	return state
}

// sealedJSON is the output of "recover seal".
type sealedJSON struct {
	stateJSON
	Executed    uint64   `json:"executed"`    // Executed is the last batch of the old epoch that the state contains.
	Lacks       uint64   `json:"lacks"`       // Lacks counts the dropped batches that were committed.
	Undecided   uint64   `json:"undecided"`   // Undecided counts those that were still being ordered.
	ChangedAt   uint64   `json:"changed_at"`  // ChangedAt is the first batch whose answers have changed, or 0.
	Differences []string `json:"differences"` // Differences lists the settings that change.
	Warnings    []string `json:"warnings"`
}

// emitSealed emits the result of "recover seal".
func (p *program) emitSealed(s *offline.Sealed) error {
	return p.emit(sealedJSON{
		stateJSON:   stateAsJSON(s),
		Executed:    s.Executed,
		Lacks:       s.Lacks,
		Undecided:   s.Undecided,
		ChangedAt:   s.ChangedAt,
		Differences: linesOf(s.Settings),
		Warnings:    linesOf(s.Warnings),
	})
}

// restoredJSON is the output of "recover restore".
type restoredJSON struct {
	stateJSON
	*clusterJSON
	FormerID    string            `json:"former_id"` // FormerID is the id of the cluster that was backed up.
	Settings    map[string]string `json:"settings"`
	Differences []string          `json:"differences"` // Differences lists the settings that change.
	Warnings    []string          `json:"warnings"`
}

// emitRestored emits the result of "recover restore". cluster is nil if only one replica was restored.
func (p *program) emitRestored(r *restoration, b *openBackup, done *offline.Restored, cluster *clusterJSON) error {
	state := stateAsJSON(done.Replicas[0])
	state.DryRun = r.dryRun
	if cluster != nil {
		state.Dir = filepath.Dir(cluster.Config)
		state.Vote = "" // The votes are in the configuration file.
		if r.dryRun {
			state.State = "" // The digest depends on the new keys.
		}
	}

	return p.emit(restoredJSON{
		stateJSON:   state,
		clusterJSON: cluster,
		FormerID:    hex.EncodeToString(done.Of[:]),
		Settings:    cli.Settings(backup.Limits(b.head.Header.Latest())),
		Differences: cli.List(done.Differences),
		Warnings:    cli.List(append(b.head.Warnings(r.from), done.Warnings...)),
	})
}
