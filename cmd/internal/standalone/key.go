package standalone

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// proxyName is the name that is granted to the proxy's key.
const proxyName = "local-proxy"

// proxyKey returns the proxy's key, and first creates and grants it if there is none. The file gets its final name only
// after the grant. An interrupted first run is therefore completed by the next, whereas later runs neither need the
// administrator's key nor undo a revocation.
func proxyKey(ctx context.Context, cfg *config.Config, dir string) (keys.Signer, error) {
	file := filepath.Join(dir, proxyName+".pem")
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		if err := grant(ctx, cfg, keys.AdminFile(dir), file+".new"); err != nil {
			return nil, fmt.Errorf("cannot grant a key to the proxy: %w", err)
		}
		if err := os.Rename(file+".new", file); err != nil {
			return nil, err
		}
	}
	key, _, err := cli.ReadSigner(file)
	return key, err
}

// grant gives the key in file the right to submit. It creates the file if necessary.
func grant(ctx context.Context, cfg *config.Config, adminFile, file string) (err error) {
	o := pbftclient.FromConfig(cfg)
	o.ClientID = request.AdminClient
	if o.Signer, _, err = cli.ReadSigner(adminFile); err != nil {
		return err
	}
	if _, err := pbftclient.NewKey(file, proxyName); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	public, err := keys.ReadPublic(file)
	if err != nil {
		return err
	}
	admin, err := pbftclient.New(o)
	if err != nil {
		return err
	}
	defer admin.Close()
	g := pbftclient.Grant{Name: proxyName, Key: request.Key(public), Rights: request.RightSubmit}
	plan, err := admin.PlanGrant(ctx, g)
	if err != nil {
		return err
	}
	effect, err := admin.Apply(ctx, plan)
	if err == nil && effect.Waiting != nil {
		return fmt.Errorf("the other administrators must first approve proposal %s", effect.Waiting.ID)
	}
	return err
}
