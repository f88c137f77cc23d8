package command

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/pbft-go/pbft/client/internal/health"
	"github.com/pbft-go/pbft/client/pbftclient"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/wire"
)

func statusTable(s, before *pbftclient.Status, reasonOf func(replica int) string) []byte {
	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	owner := ownerColumn(s.Replicas)
	fmt.Fprintln(w, "INDEX\tADDRESS"+owner("ORGANISATION")+"\tSTATUS\tVIEW\tPRIMARY\tH\tEXECUTED\tCOMMITTED\tPENDING\t"+
		"PEERS\tCLIENTS\tRULES\tAPP\tREASON")
	said := firstSayers{}
	for _, r := range s.Replicas {
		r.Addr += owner(r.Organisation)
		reason := reasonOf(r.Index)
		if r.Err != nil {
			reason = r.Err.Error()
		}
		remark := statusRemark(s, before, r.Index, said.once(&r, reason))

		if r.Err != nil {
			fmt.Fprintf(w, "%d\t%s\t%s\t-\t-\t-\t-\t-\t-\t-\t-\t-\t-\t%s\n", r.Index, r.Addr, r.State, remark)
			continue
		}
		x := r.Claim
		connected := 0
		for _, peer := range x.GetPeers() {
			if peer.GetConnected() {
				connected++
			}
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d/%d\t%d\t%d/%d\t%d/%d\t%s\n", r.Index, r.Addr, r.State,
			x.GetView(), x.GetPrimary(), x.GetLowWatermark(), x.GetLastExecuted(), x.GetLastCommitted(),
			x.GetPendingRequests(), connected, len(x.GetPeers()), x.GetClients(),
			x.GetRulesVersion(), x.GetMaxRulesVersion(), x.GetAppVersion(), x.GetMaxAppVersion(), remark)
	}
	_ = w.Flush() // Writing to memory cannot fail.
	return trailing.ReplaceAll(b.Bytes(), []byte("\n"))
}

// firstSayers maps each reason in the table to the first replica that has given it.
type firstSayers map[string]int

// once returns a replica's reason, or a reference to an earlier row that has the same one. Errors of connections are
// short, so each row keeps its own.
func (said firstSayers) once(r *pbftclient.ReplicaStatus, reason string) string {
	if reason == "" || r.State == health.Unreachable {
		return reason
	}

	gist := quorum.Impersonal(r.Index, reason)

	// A liar must not pass off words of its own as a directory, which the other rows would then seem to confirm.
	if dir := r.Claim.GetDataDir(); dir != "" && !strings.ContainsFunc(dir, unicode.IsSpace) {
		gist = strings.ReplaceAll(gist, dir, "")
	}
	gist = leastCount.ReplaceAllString(gist, "")

	if first, ok := said[gist]; ok {
		return fmt.Sprintf("the same as replica %d", first)
	}
	said[gist] = r.Index
	return reason
}

// leastCount matches a lower bound, which differs between replicas that noticed the same trouble at different moments.
var leastCount = regexp.MustCompile(`at least \d+`)

// ownerColumn returns a function that formats a cell of the column of organisations, which an unnamed cluster lacks.
func ownerColumn(all []pbftclient.ReplicaStatus) func(string) string {
	if slices.ContainsFunc(all, func(r pbftclient.ReplicaStatus) bool { return r.Organisation != "" }) {
		return func(name string) string { return "\t" + cmp.Or(name, "-") }
	}
	return func(string) string { return "" }
}

// trailing matches the spaces that an empty last column leaves at the end of a line.
var trailing = regexp.MustCompile(` +\n`)

// remarkable holds the kinds of problems that the other columns of the table do not reveal.
var remarkable = []string{"misconfigured", "diverged", "equivocation", "dissent", "accuses"}

// statusRemark returns the last column of replica i's row: the kinds of its remarkable problems, the
// reason for its status, and the progress of any state transfer.
func statusRemark(s, before *pbftclient.Status, i int, reason string) string {
	var parts []string
	for _, problem := range s.Problems {
		if problem.Replica == i && slices.Contains(remarkable, problem.Kind) {
			parts = append(parts, problem.Kind)
		}
	}
	claim := claimOf(s, i)
	parts = append(parts, reason, transferText(claim, claimOf(before, i)))
	return printable(strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; "))
}

// claimOf returns the answer of replica i in a status, or nil if there is no such answer or no status.
func claimOf(s *pbftclient.Status, i int) *pbftv1.GetStatusResponse {
	if s == nil {
		return nil
	}
	for _, r := range s.Replicas {
		if r.Index == i {
			return r.Claim
		}
	}
	return nil
}

// replicaJSON is one line of status --json. The first release printed one line for each replica and nothing else, so
// every line repeats what is known about the whole cluster.
type replicaJSON struct {
	Index   int    `json:"index"`
	Address string `json:"address"`
	// State is "starting", "normal", "changing", "learner", "halted", "unreachable", or "refuses" if the replica
	// rejects your key.
	State string `json:"state"`
	Votes bool   `json:"votes"`
	// Lag is the number of batches by which the replica trails f+1 voters.
	Lag      uint64        `json:"lag"`
	Problems []problemJSON `json:"problems"`
	// Cluster is the same in every line.
	Cluster clusterJSON `json:"cluster"`
	// Status is the replica's unverified answer to GET /v1/status.
	Status json.RawMessage `json:"status,omitempty"`
	// Error says why there is no answer.
	Error string `json:"error,omitempty"`

	Organisation string `json:"organisation,omitempty"`
}

type clusterJSON struct {
	Healthy   bool          `json:"healthy"`
	Epoch     uint64        `json:"epoch"`
	Confirmed bool          `json:"confirmed"` // Confirmed is true if a quorum has confirmed the epoch.
	Agreed    *agreedJSON   `json:"agreed"`    // Agreed is what f+1 voters report, or else null.
	Problems  []problemJSON `json:"problems"`
}

type agreedJSON struct {
	View       uint64 `json:"view"`
	Primary    int    `json:"primary"`           // Primary is -1 if they disagree.
	Executed   uint64 `json:"executed"`          // Executed is the last executed batch.
	Checkpoint uint64 `json:"checkpoint"`        // Checkpoint is the last stable checkpoint.
	Program    string `json:"program,omitempty"` // Program is the SHA-256 of the active program.
}

type problemJSON struct {
	Kind    string `json:"kind"`
	Text    string `json:"text"`
	Warning bool   `json:"warning"` // Warning is true if the cluster still counts as healthy.
}

// problemsOf returns the problems of one replica, or those of the whole cluster if replica is -1.
func problemsOf(s *pbftclient.Status, replica int) []problemJSON {
	list := []problemJSON{}
	for _, problem := range s.Problems {
		if problem.Replica == replica {
			list = append(list, problemJSON{Kind: problem.Kind, Text: problem.Text, Warning: problem.Warning})
		}
	}
	return list
}

func statusJSON(s, _ *pbftclient.Status) ([]byte, error) {
	whole := clusterJSON{
		Healthy: s.Healthy(), Epoch: s.Epoch, Confirmed: s.Unconfirmed == nil, Problems: problemsOf(s, -1),
	}
	if a := s.Agreed; a != nil {
		whole.Agreed = &agreedJSON{
			View: a.View, Primary: a.Primary, Executed: a.Executed, Checkpoint: a.Checkpoint, Program: a.Program,
		}
	}

	var b bytes.Buffer
	for _, r := range s.Replicas {
		line := replicaJSON{
			Index: r.Index, Address: r.Addr, State: r.State, Votes: r.Votes, Lag: r.Lag,
			Problems: problemsOf(s, r.Index), Cluster: whole, Organisation: r.Organisation,
		}

		var err error
		if r.Err != nil {
			line.Error = r.Err.Error()
		} else {
			line.Status, err = wire.Marshaler{}.Marshal(r.Claim)
		}
		if err == nil {
			err = cli.WriteJSON(&b, line)
		}
		if err != nil {
			return nil, fmt.Errorf("status of replica %d: %w", r.Index, err)
		}
	}
	return b.Bytes(), nil
}
