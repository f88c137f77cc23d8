package pbft

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/escape"
	"github.com/pbft-go/pbft/wire"
)

func (p *program) statusCommand() *cobra.Command {
	var asJSON, watch bool
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show where every replica stands",
		Long: `status asks every replica where it stands and prints a table: h is the last
stable checkpoint, executed and committed are batches, pending are requests that
wait to be ordered. RULES and APP show the version in force, and after the slash
the newest one that the replica supports. With --json it prints the replicas' own
words, one line of JSON for each, with bytes such as cluster_id in base64. A replica
speaks for itself only, and may lie.

With --watch it does so every second, until it is interrupted. With the key of a
replica (--key), which needs no grant, it shows that replica only.

Exit codes: 0 at least a quorum answered, 1 fewer did.`,
		Args: cli.Args(0, 0, "no argument"),
		RunE: p.withClusterOrOwn(func(ctx context.Context, c *cluster, _ []string) error {
			show := statusView(func(answers, before []statusAnswer) ([]byte, error) {
				return statusTable(c, answers, before), nil
			})
			if asJSON {
				show = func(answers, _ []statusAnswer) ([]byte, error) {
					out, err := statusJSON(c, answers)
					return linesForOutput(p.stdout, out), err
				}
			}
			if !watch && c.onlyOwn() {
				return p.ownStatus(ctx, c, show)
			}
			if !asJSON || cli.IsTerminal(p.stderr) { // Programs may parse standard error along with the JSON.
				p.names.Notef(p.stderr, "each line is one replica's own claim")
			}
			if !watch {
				return p.status(ctx, c, show)
			}
			second := time.NewTicker(time.Second)
			defer second.Stop()
			return p.watchStatus(ctx, c, second.C, show)
		}),
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print each replica's answer as a line of JSON")
	cmd.Flags().BoolVar(&watch, "watch", false, "repeat it every second")
	return cmd
}

type statusAnswer = answer[*pbftv1.GetStatusResponse]

// statusView formats the replicas' answers. before holds the answers of the previous round, or is nil.
type statusView func(answers, before []statusAnswer) ([]byte, error)

func getStatus(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.GetStatusResponse, error) {
	return pbftv1.NewAdminServiceClient(g).GetStatus(ctx, &pbftv1.GetStatusRequest{})
}

func (p *program) status(ctx context.Context, c *cluster, show statusView) error {
	answers := askAll(ctx, c, getStatus)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	out, err := show(answers, nil)
	if err == nil {
		err = p.print(out)
	}
	return cmp.Or(err, c.checkVoters(answers))
}

// checkVoters fails unless a quorum of the voters has answered.
func (c *cluster) checkVoters(answers []statusAnswer) error {
	var voters []statusAnswer
	for i := range c.voters().All() {
		voters = append(voters, answers[i])
	}
	if c.file != nil && c.unconfirmed == nil &&
		c.voters().Decide(c.voters().Where(func(i int) bool { return answers[i].err == nil })) {
		return nil
	}
	return checkQuorum(voters)
}

// checkQuorum fails unless a quorum has answered. It uses a larger quorum than the number of answers implies only if
// f+1 replicas report one, which means that the command does not know all the replicas.
func checkQuorum(answers []statusAnswer) error {
	answers = slices.DeleteFunc(slices.Clone(answers), func(a statusAnswer) bool { return errors.Is(a.err, errRemoved) })
	voters := agree.Everybody(len(answers))
	got := voters.Where(func(i int) bool { return answers[i].err == nil }).Len()
	denied := voters.Where(func(i int) bool { return errors.As(answers[i].err, &deniedError{}) }).Len()
	claimed, _ := voters.Reached(func(i int) (uint64, bool) {
		return uint64(answers[i].value.GetQuorum()), answers[i].err == nil
	})
	quorum := max(uint64(voters.Quorum()), claimed)
	switch {
	case got == 0 && denied > 0:
		return fmt.Errorf("%d of %d replicas refuse this client's key, and none gave its status: "+
			"that needs a key with the right read", denied, len(answers))
	case got == 0:
		return fmt.Errorf("none of %d replicas answered", len(answers))
	case got < int(quorum):
		return fmt.Errorf("%d of %d replicas answered, a quorum is %d", got, len(answers), quorum)
	}
	return nil
}

func statusTable(c *cluster, answers, before []statusAnswer) []byte {
	var b bytes.Buffer
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "INDEX\tADDRESS\tSTATUS\tVIEW\tPRIMARY\tH\tEXECUTED\tCOMMITTED\tPENDING\t"+
		"PEERS\tCLIENTS\tRULES\tAPP\tREASON")
	for i, a := range answers {
		if errors.Is(a.err, errRemoved) {
			continue
		}
		if a.err != nil {
			fmt.Fprintf(w, "%d\t%s\t%s\t-\t-\t-\t-\t-\t-\t-\t-\t-\t-\t%s\n",
				i, c.addrs[i], statusWord(a), printable(a.err.Error()))
			continue
		}
		s, last := a.value, (*pbftv1.GetStatusResponse)(nil)
		if i < len(before) {
			last = before[i].value
		}
		connected := 0
		for _, peer := range s.GetPeers() {
			if peer.GetConnected() {
				connected++
			}
		}
		fmt.Fprintf(w, "%d\t%s\t%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d/%d\t%d\t%d/%d\t%d/%d\t%s\n", i, c.addrs[i], statusWord(a),
			s.GetView(), s.GetPrimary(), s.GetLowWatermark(), s.GetLastExecuted(), s.GetLastCommitted(),
			s.GetPendingRequests(), connected, len(s.GetPeers()), s.GetClients(),
			s.GetRulesVersion(), s.GetMaxRulesVersion(), s.GetAppVersion(), s.GetMaxAppVersion(), statusRemark(c, i, s, last))
	}
	_ = w.Flush() // Writing to memory cannot fail.
	return trailing.ReplaceAll(b.Bytes(), []byte("\n"))
}

// statusWord returns one word for the state of a replica.
func statusWord(a statusAnswer) string {
	switch {
	case errors.As(a.err, &deniedError{}):
		return "refuses"
	case a.err != nil:
		return "unreachable"
	}
	return strings.ToLower(strings.TrimPrefix(a.value.GetStatus().String(), "REPLICA_STATUS_"))
}

// trailing matches the spaces that an empty last column leaves at the end of a line.
var trailing = regexp.MustCompile(` +\n`)

// statusRemark returns the last column of a replica's row. If the answer names the wrong cluster or index, it says so.
// Otherwise it holds the replica's own reason for its status, and the progress of any state transfer.
func statusRemark(c *cluster, i int, s, before *pbftv1.GetStatusResponse) string {
	if c.knowsID() && !bytes.Equal(s.GetClusterId(), c.cfg.ClusterID[:]) {
		return fmt.Sprintf("of another cluster: %.8x…, not %.8x…", s.GetClusterId(), c.cfg.ClusterID[:])
	}
	if s.GetIndex() != uint32(i) {
		return fmt.Sprintf("says that it is replica %d", s.GetIndex())
	}
	remark, transfer := printable(s.GetStatusReason()), transferText(s, before)
	if remark != "" && transfer != "" {
		remark += "; "
	}
	return remark + transfer
}

// printable turns text from a replica into a single line without control characters.
func printable(s string) string { return escape.Printable(s) }

// linesForOutput applies cli.ForOutput to each line.
func linesForOutput(w io.Writer, text []byte) (out []byte) {
	for line := range bytes.Lines(text) {
		out = append(out, cli.ForOutput(w, line)...)
	}
	return out
}

func statusJSON(c *cluster, answers []statusAnswer) ([]byte, error) {
	var b bytes.Buffer
	lines := json.NewEncoder(&b)
	for i, a := range answers {
		if errors.Is(a.err, errRemoved) {
			continue
		}
		line := struct {
			Index   int             `json:"index"`
			Address string          `json:"address"`
			Status  json.RawMessage `json:"status,omitempty"`
			Error   string          `json:"error,omitempty"`
		}{Index: i, Address: c.addrs[i]}
		var err error
		if a.err != nil {
			line.Error = a.err.Error()
		} else {
			line.Status, err = wire.Marshaler{}.Marshal(a.value)
		}
		if err = errors.Join(err, lines.Encode(line)); err != nil {
			return nil, fmt.Errorf("status of replica %d: %w", i, err)
		}
	}
	return b.Bytes(), nil
}
