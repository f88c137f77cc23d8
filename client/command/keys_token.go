package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

func (p *program) tokenCommand() *cobra.Command {
	var valid time.Duration
	var asJSON *bool
	cmd := &cobra.Command{
		Use:   "token REPLICA",
		Short: "Print a short-lived bearer token for one replica",
		Long: `token prints a bearer token that proves this client's key to one replica, which is given
by its index or its address. It takes the place of a client certificate.

For example, in the directory of a cluster with keys and replica 0 at localhost:30000:
  curl --cacert cluster.crt https://localhost:30000/v1/status \
      -H "Authorization: Bearer $(` + p.names.Self + ` token 0)"
  grpcurl -cacert cluster.crt -H "authorization: Bearer $(` + p.names.Self + ` token 0)" \
      localhost:30000 pbft.v1.AdminService/GetStatus

Until the token expires, anyone who holds it has the key's read access at that
replica. Other replicas refuse the token, and it can neither sign requests nor
change the primary.`,
		Args: cli.Args(1, 1, "one replica, by index or address"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			return p.token(ctx, c, args[0], valid, *asJSON)
		}),
	}
	cmd.Flags().DurationVar(&valid, "valid", 10*time.Minute, "how long the token is valid, a `DURATION` of at most 1h")
	asJSON = cli.JSONFlag(cmd)
	return cmd
}

// tokenJSON is the output of token --json.
type tokenJSON struct {
	Token   string    `json:"token"`
	Replica int       `json:"replica"`
	Expires time.Time `json:"expires"`
}

func (p *program) token(ctx context.Context, c *cluster, replica string, valid time.Duration, asJSON bool) error {
	if c.key == nil {
		return cli.Misused(errors.New("this cluster needs no tokens, because its clients have no keys; if they do, specify " +
			"its configuration with -c"))
	}
	if valid < time.Second || valid > keys.MaxTokenLife {
		return cli.Misused(fmt.Errorf("--valid must be between 1s and 1h, got %v", valid))
	}
	if err := c.Resolve(ctx, clusterview.AskTimeout); err != nil {
		return err
	}
	if c.ownReplica() < 0 { // An operator does not need a quorum to know their own replica's key.
		p.warnUnconfirmed(c)
	}
	i, err := c.indexOf(replica)
	if err != nil {
		return err
	}
	key, err := crypto.ParsePublicKey(c.Known.Endpoint(i).Key)
	if err != nil {
		return err
	}
	expires := time.Now().Add(valid)
	token, err := keys.SignToken(ctx, c.key, c.cfg.ClusterID, key, expires)
	if err != nil {
		return err
	}
	return p.report(asJSON, tokenJSON{
		Token:   token,
		Replica: i,
		Expires: expires.UTC().Truncate(time.Second),
	}, []byte(token+"\n"))
}

// indexOf returns the index of the replica that the user has named by index, address, host or URL.
func (c *cluster) indexOf(replica string) (int, error) {
	if i, err := strconv.Atoi(replica); err == nil {
		return i, c.checkIndex(i)
	}
	addr, _, _ := strings.Cut(strings.TrimPrefix(strings.ToLower(replica), "https://"), "/")
	meant := func(a string) bool { return a == addr || strings.HasPrefix(a, addr+":") }
	var found []int
	for i := range c.addrs {
		if slices.ContainsFunc(c.Known.Endpoint(i).Addrs, meant) {
			found = append(found, i)
		}
	}
	if len(found) != 1 {
		return 0, cli.Misused(fmt.Errorf("%q is the address of %d replicas: give an index, or one of %s",
			replica, len(found), strings.Join(strings.Fields(strings.Join(c.addrs, " ")), ", ")))
	}
	return found[0], nil
}
