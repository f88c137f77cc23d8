package replica

import (
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// doForPrograms executes the commands that only the vectors of programs need.
func (r *vectorRun) doForPrograms(verb string, args []string) string {
	e := r.engine
	switch verb {
	case "deploy":
		p := request.Program{Language: uint64(r.atoi(args[1]))}
		if args[0] != "" {
			p.From = sha256.Sum256([]byte(args[0]))
		}

		var ops [][]byte
		for _, p.Source = range args[2:] {
			ops = append(ops, request.Note{Reason: "a reason"}.Wrap(p.AppendOp(nil)))
		}
		return r.order(request.KindConfig, ops...)
	case "deploy-padded":
		p := request.Program{From: e.Program().Digest, Source: strings.Repeat("x", r.atoi(args[0]))}
		return r.order(request.KindConfig, p.AppendOp(nil))
	case "program":
		p := e.Program()
		return fmt.Sprintf("%s, language %d, act %d, since batch %d", p.Digest, p.Language, p.Act, p.Since)
	case "act":
		acts, _ := e.Acts(uint64(r.atoi(args[0]) - 1))
		a := acts[0]
		return fmt.Sprintf("%s in batch %d, proposal %.8s: %v", a.Kind, a.Batch, a.Proposal, a.Changes)
	case "skip-to":
		last := uint64(r.atoi(args[0]))
		for n := e.LastExecuted() + 1; n <= last; n++ {
			e.Execute(&consensus.Exec{N: n, Digest: r.file.ClusterID.NullDigest(0, n), Checkpoint: n == last})
		}
		for e.Digesting() {
			e.Advance()
		}

		s := e.CheckpointState(last)
		return fmt.Sprintf("application %s, clients %s, history %s", s.AppRoot, s.ClientsRoot, s.HistoryRoot)
	}
	return r.doForKeys(verb, args)
}
