package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// This file lets one command see a change through: it waits for the other administrators, and then renews the files
// that lie beside the configuration.

// pause sleeps between two polls of a wait that may last for days, and reports whether ctx is still live.
func pause(ctx context.Context, began time.Time) bool {
	return wait.Sleep(ctx, min(max(time.Since(began)/10, 200*time.Millisecond), 10*time.Second))
}

// awaitDecision waits until a proposal has taken effect, and fails if it ends otherwise. It outlasts outages. The
// result has no epoch if the proposal has removed the caller, who can then no longer ask.
func (c *cluster) awaitDecision(ctx context.Context, x *change, id pbftclient.ProposalID) (pbftclient.Effect, error) {
	e := pbftclient.Effect{Message: "the proposal has taken effect"}
	closed := false
	for began, seen := time.Now(), time.Now(); pause(ctx, began); {
		all, err := c.adminClient.ReviewProposals(ctx, closed) // The record of enacted proposals is large.
		i := slices.IndexFunc(all, func(r pbftclient.Review) bool { return r.ID == id })
		switch refused := errors.Is(err, pbftclient.ErrRefused); {
		case refused && x.After != nil && !slices.Contains(x.After.Admins, c.publicKey()):
			return pbftclient.Effect{Message: "the change has taken effect, and has retired this key as planned; " +
				"if you have a new one, use it to run \"pbft member list --write\""}, nil
		case refused:
			return e, coded{error: err, code: exitRefused}
		case err != nil, i >= 0 && all[i].State == pbftclient.ProposalOpen:
			closed = false
			seen = time.Now()
		case i < 0 && closed && time.Since(seen) > changeTimeout:
			return e, &pbftclient.RejectedError{Reason: fmt.Sprintf("proposal %s is no longer listed", id)}
		case i < 0:
			closed = true
		case all[i].State != pbftclient.ProposalEnacted:
			return e, &pbftclient.RejectedError{Reason: fmt.Sprintf("proposal %s has ended as %s", id, all[i].State)}
		case x.Program != nil:
			return c.awaitActivation(ctx, id)
		case x.After == nil:
			return e, nil
		default: // The members were read before the proposals, and may predate the change.
			if latest, err := c.Found.Latest(); err == nil && c.Found.InForce(latest.Digest) &&
				(latest.Digest != all[i].Change.From || slices.Equal(latest.Config.Shared(), x.After.Shared())) {
				e.Epoch = c.Known.Epoch()
				return e, nil
			}
		}
	}
	return e, fmt.Errorf("%w; the proposal and your approval remain", context.Cause(ctx))
}

// renewFiles updates the configuration file and the files beside it, as far as the options ask for that.
func (p *program) renewFiles(ctx context.Context, c *cluster, now, before *config.Config, o *changeOptions) error {
	if err := p.refreshFile(ctx, c, now, before, o.writes()); err != nil || !o.writes() || c.Unconfirmed != nil {
		return err
	}
	lacking := p.renewCertificates(ctx, c, now)
	if o.wait {
		if err := p.retireKeys(c); err != nil {
			return err
		}
		isNew := func(n config.Node) bool { return !n.Removed && !slices.Contains(c.file.Nodes, n) }
		if (lacking != nil || len(now.Joining) > 0) && slices.ContainsFunc(now.Nodes, isNew) {
			lacking = p.awaitNewcomer(ctx, c, now)
		}
	}
	if lacking != nil {
		p.names.Notef(p.stderr, "warning: the files are incomplete: %v; \"%s\" completes them later",
			lacking, p.line("member", "list", "--write"))
	}
	return nil
}

// retiresKey reports whether a change takes a replica's key out of use.
func retiresKey(before, after *config.Config) bool {
	return slices.ContainsFunc(founding.Final(before).Nodes, func(old config.Node) bool {
		isSame := func(n config.Node) bool { return n.Key == old.Key }
		return old.Key != "" && !slices.ContainsFunc(founding.Final(after).Nodes, isSame)
	})
}

// noteWhoNeedsFiles follows the retirement of a key. Whatever is running carries on, so a copy is easily forgotten.
func (p *program) noteWhoNeedsFiles() {
	p.names.Notef(p.stderr, "a replica's key has been retired, so every operator, administrator, proxy and client needs "+
		"the new pbft.yaml, and Prometheus and whoever uses curl need the new cluster.crt; old copies may work until the "+
		"next restart, and \"%s member list --write\" updates both (docs/members.md#keep-the-file-current)", p.names.Self)
}

// awaitNewcomer renews the files once more when a new replica has presented its certificates and got its vote.
func (p *program) awaitNewcomer(ctx context.Context, c *cluster, before *config.Config) error {
	p.names.Notef(p.stderr, "waiting up to an hour for the new replica to start and get its vote")
	lacking := errors.New("the new replica has no vote yet")
	for began := time.Now(); time.Since(began) < time.Hour && pause(ctx, began); {
		err := c.confirm(ctx)
		latest, _ := c.Found.Latest()
		if err != nil || latest == nil || len(latest.Config.Joining) > 0 {
			continue
		}
		lacking = p.renewCertificates(ctx, c, latest.Config)
		if lacking == nil {
			if err := c.reload(&p.options); err != nil {
				return err
			}
			return p.refreshFile(ctx, c, latest.Config, before, true)
		}
	}
	return lacking
}

// reload reads the configuration file again, because it may have changed during a long wait.
func (c *cluster) reload(o *options) error {
	c.own = nil
	if err := c.load(o); err != nil {
		return err
	}
	return c.resolved()
}

// retireKeys renames a replica's next key over its old one, provided that the cluster has switched to the next key and
// that no replica uses the old one. It leaves a secret manager's files alone.
func (p *program) retireKeys(c *cluster) error {
	indexOf := func(file string) int {
		key, err := keys.ReadKey(file)
		return slices.IndexFunc(c.cfg.Nodes, func(n config.Node) bool {
			return err == nil && n.Key == crypto.FormatPublicKey(keys.Public(key))
		})
	}
	for i := range c.cfg.Nodes {
		for _, name := range []string{keys.FounderKey, keys.ReplicaKey(i)} {
			file := filepath.Join(filepath.Dir(p.options.config), name)
			if _, err := os.Stat(file); err != nil || indexOf(file+keys.Next) != i || indexOf(file) >= 0 {
				continue
			}
			if keys.IsManaged(file, p.options.config) {
				continue
			}
			if err := os.Rename(file+keys.Next, file); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
			p.names.Notef(p.stderr, "renamed %s.next to %[1]s, so the old key is gone", file)
		}
	}
	return nil
}

// renewCertificates updates cluster.crt, if there is one. It keeps the certificates that are still valid, so a replica
// that is down does not hold it up. Retired keys are dropped at once, without waiting for their successors.
func (p *program) renewCertificates(ctx context.Context, c *cluster, now *config.Config) (lacking error) {
	file := filepath.Join(filepath.Dir(p.options.config), "cluster.crt")
	old, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}

	var all []byte
	for i, n := range now.Nodes {
		pair := founding.FindCertificates(n, old)
		if pair == nil && !n.Removed {
			fetched, err := c.certificatesOf(ctx, i)
			pair = fetched
			lacking = cmp.Or(lacking, err)
		}
		all = append(all, pair...)
	}

	if err == nil && !slices.Equal(all, old) {
		p.names.Notef(p.stderr, "updating %s", file)
		err = cli.ReplaceFile(file, all)
	}
	return cmp.Or(err, lacking)
}
