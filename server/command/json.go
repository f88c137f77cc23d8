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

// This file holds the output of the subcommands with --json, which docs/reference/scripting.md describes.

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
	Config      string       `json:"config"`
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

// emitFingerprint emits what an organisation must check before it starts its replica.
func (p *program) emitFingerprint(
	file string, c *config.Config, own ownKeys, settings []config.Value, fingerprint string,
) error {
	return p.emit(struct {
		Fingerprint string `json:"fingerprint"`
		clusterJSON
		Settings   map[string]string `json:"settings"`
		OwnReplica int               `json:"own_replica"`
		OwnAdmin   int               `json:"own_admin"`
		Warnings   []string          `json:"warnings"`
	}{
		Fingerprint: fingerprint,
		clusterJSON: clusterAsJSON(file, c),
		Settings:    cli.Settings(settings),
		OwnReplica:  own.replica,
		OwnAdmin:    own.admin,
		Warnings:    cli.List(p.warningsOf(c, own)),
	})
}

// emitDescription emits an organisation's description.
func (p *program) emitDescription(d *founding.Description) error {
	return p.emit(struct {
		Description string `json:"description"`
	}{string(d.Text())})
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

	return p.emit(struct {
		Config        map[string]any `json:"config"`
		MaxFaulty     int            `json:"max_faulty"`
		NeedsInsecure bool           `json:"needs_insecure"`
		Notes         []string       `json:"notes"`
	}{Config: values, MaxFaulty: c.F(), NeedsInsecure: c.CheckAddresses(false) != nil, Notes: cli.List(c.Notes)})
}

// check examines a data directory, and reports the result whether or not it is damaged.
func (p *program) check(dir string) error {
	var text strings.Builder
	x, err := offline.Examine(dir, io.MultiWriter(p.stdout, &text))
	type contents struct {
		Replica   int    `json:"replica"`
		ClusterID string `json:"cluster_id"`
		Epoch     uint64 `json:"epoch"`
		Voters    []int  `json:"voters"`
		Saved     uint64 `json:"saved"`
		Keys      int    `json:"keys"`
		Clients   int    `json:"clients"`
		View      uint64 `json:"view"`
		Committed uint64 `json:"committed"`
	}
	out := struct {
		Valid bool   `json:"valid"`
		Error string `json:"error,omitempty"`
		*contents
		Report []string `json:"report"`
	}{Valid: err == nil, Report: linesOf(text.String())}
	if err != nil {
		out.Error = err.Error()
	} else {
		out.contents = &contents{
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

// emitComparison emits the result of compare.
func (p *program) emitComparison(c *offline.Comparison) error {
	out := struct {
		Same       bool    `json:"same"`
		First      uint64  `json:"first"`
		Last       uint64  `json:"last"`
		Executed   bool    `json:"executed"`
		Unchecked  uint64  `json:"unchecked,omitempty"`
		Batch      uint64  `json:"batch,omitempty"`
		Key        *string `json:"key,omitempty"`
		KeyBase64  []byte  `json:"key_base64,omitempty"`
		Difference string  `json:"difference,omitempty"`
	}{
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
	N      uint64 `json:"n"`
	State  string `json:"state,omitempty"`
	Dir    string `json:"dir"`
	Vote   string `json:"vote,omitempty"`

	Rollback *rollbackJSON `json:"rollback,omitempty"`
}

// rollbackJSON describes a recovery that may lose answered writes.
type rollbackJSON struct {
	Time     string   `json:"time"`
	Floor    int64    `json:"floor"`
	Revision int64    `json:"revision,omitempty"`
	Admins   []string `json:"admins"`
	Clients  []string `json:"clients"`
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

// emitSealed emits the result of "recover seal".
func (p *program) emitSealed(s *offline.Sealed) error {
	return p.emit(struct {
		stateJSON
		Executed    uint64   `json:"executed"`
		Lacks       uint64   `json:"lacks"`
		Undecided   uint64   `json:"undecided"`
		ChangedAt   uint64   `json:"changed_at"`
		Differences []string `json:"differences"`
		Warnings    []string `json:"warnings"`
	}{
		stateJSON:   stateAsJSON(s),
		Executed:    s.Executed,
		Lacks:       s.Lacks,
		Undecided:   s.Undecided,
		ChangedAt:   s.ChangedAt,
		Differences: linesOf(s.Settings),
		Warnings:    linesOf(s.Warnings),
	})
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

	return p.emit(struct {
		stateJSON
		*clusterJSON
		FormerID    string            `json:"former_id"`
		Settings    map[string]string `json:"settings"`
		Differences []string          `json:"differences"`
		Warnings    []string          `json:"warnings"`
	}{
		stateJSON:   state,
		clusterJSON: cluster,
		FormerID:    hex.EncodeToString(done.Of[:]),
		Settings:    cli.Settings(backup.Limits(b.head.Header.Latest())),
		Differences: cli.List(done.Differences),
		Warnings:    cli.List(append(b.head.Warnings(r.from), done.Warnings...)),
	})
}
