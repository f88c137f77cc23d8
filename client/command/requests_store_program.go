package command

import (
	"context"
	"fmt"

	"github.com/pbft-go/pbft/client/pbftkv"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
)

// openEntries is like openStore for a command that only reads, and so also serves a cluster that runs a program.
func (p *program) openEntries(ctx context.Context, c *cluster, o *submitOptions, command string) (entryReader, error) {
	limited, cancel := c.withTimeout(ctx, o.timeout)
	defer cancel()
	if _, err := c.application(limited); err != nil {
		return nil, err
	}
	if !c.runsPrograms() {
		return p.openStore(ctx, c, o, command)
	}

	if err := o.checkProof(c); err != nil {
		return nil, err
	}
	var err error
	o.opened, err = c.session("")
	return programEntries{storeAccess: storeAccess{p: p, c: c, o: o}}, err
}

// programEntries reads the entries of a program directly. The program is not called.
type programEntries struct{ storeAccess }

func (s programEntries) get(ctx context.Context, key string) ([]byte, bool, error) {
	if err := checkLength("the key", key); err != nil {
		return nil, false, err
	}

	ctx, cancel := s.c.withTimeout(ctx, s.o.timeout)
	defer cancel()
	client := private.Of(s.o.opened).Client()
	page, err := mirror.Get(ctx, client.MirrorSource(), key)

	// A proof needs the chain of the members' changes, which the client leaves out of the answers for its own use.
	if err == nil && s.o.proofFile != "" {
		s.o.proof = &pbftv1.ProveResponse{Answer: page.Answer}
		err = client.AddChain(ctx, s.o.proof)
	}

	if err != nil || len(page.Entries) == 0 {
		return nil, false, err
	}
	return page.Entries[0].Value, true, nil
}

func (s programEntries) list(ctx context.Context, q selection, each func([]pbftkv.Entry) error) error {
	if err := checkLength("the prefix", q.prefix); err != nil {
		return err
	}
	if err := checkLength("--after", q.after); err != nil {
		return err
	}

	return s.listPages(ctx, q, each, func(ctx context.Context, o pbftkv.PageOptions) ([]pbftkv.Entry, bool, error) {
		ctx, cancel := s.c.withTimeout(ctx, s.o.timeout)
		defer cancel()
		return pbftkv.New(s.o.opened).Page(ctx, q.prefix, o)
	})
}

// checkLength refuses what is longer than any key of a program.
func checkLength(what, key string) error {
	if len(key) > signedanswer.MaxPrefix {
		return cli.Misused(fmt.Errorf("%s has %d bytes, but the limit is %d", what, len(key), signedanswer.MaxPrefix))
	}
	return nil
}
