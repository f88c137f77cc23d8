package replica

import (
	"fmt"
	"slices"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// configureKeys applies the options of "start" that only the vectors of idempotency keys need.
func (r *vectorRun) configureKeys(options []string) {
	for version := uint64(7); version <= 8; version++ {
		if slices.Contains(options, fmt.Sprint("keys-", version)) {
			r.file.RulesVersion = version
			r.file.IdempotencyMemory = 16 << 10
		}
	}

	if slices.Contains(options, "organisations") {
		owners := rules.Owners{crypto.FormatPublicKey(vectorKey(9)): "north", crypto.FormatPublicKey(vectorKey(8)): "south"}
		r.file.Organisations = owners.String()
	}
	if slices.Contains(options, "no-client-keys") {
		r.file.ClientAuth = config.NoAuth
		r.file.Admins = nil
	}
}

// doForKeys executes the commands that only the vectors of idempotency keys need.
func (r *vectorRun) doForKeys(verb string, args []string) (result string) {
	switch verb {
	case "attempt":
		since := r.engine.LastExecuted()
		if len(args) > 2 {
			since = uint64(r.atoi(args[2]))
		}
		return r.attempt(args[0], args[1], since)
	case "attempt-many":
		for range r.atoi(args[0]) {
			result = r.attempt(fmt.Sprint("key ", r.number), "put a 1", r.engine.LastExecuted())
		}
		return result
	case "grant-to":
		g := request.Grant{Name: args[1], Key: request.Key(vectorKey(r.atoi(args[2]))), Rights: request.RightSubmit, IDs: 4}
		return r.order(request.KindConfig, request.Note{Organisation: args[0]}.Wrap(g.AppendOp(nil)))
	case "retention":
		op := idempotency.RetentionOp{Name: args[0], Set: len(args) > 1}
		if op.Set {
			op.Own = time.Duration(r.atoi(args[1])) * time.Second
			op.Changes = uint64(r.atoi(args[2]))
		}
		if len(args) == 3 && r.file.Signed() {
			signer := crypto.DevelopmentSigner(crypto.ClusterID{1}, r.signer)
			signature := signer.Sign(r.file.ClusterID, idempotency.TagRetention, op.Unsigned())
			op.Signature = signature[:]
		}
		return r.order(request.KindOperation, op.Bytes())
	}

	r.t.Fatalf("unknown command: %s", verb)
	return ""
}

func (r *vectorRun) attempt(key, op string, since uint64) string {
	r.header = idempotency.Header{Key: idempotency.DigestOf(key), Since: since}.Bytes()
	defer func() { r.header = nil }()
	return r.order(request.KindOperation, []byte(op))
}
