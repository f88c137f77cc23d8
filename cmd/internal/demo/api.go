package demo

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/etcdproxy"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/proxy"
	"github.com/pbft-go/pbft/client/ui"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// defaultAPIAddress is the address in the README. It is neither a replica's default nor that of "pbft serve", so
	// that both can be started beside the demo.
	defaultAPIAddress = host + ":8400"

	// guest is the client as which the proxies act. Every user of the machine can reach them, so they must not have the
	// administrator's key.
	guest = "guest"
)

// addAPI adds the proxy for JSON and gRPC to the services, unless etcd's API takes its place. It opens the port at
// once, so that a wrong address is reported before anything starts, and returns a function that closes it.
func (o *options) addAPI(cmd *cobra.Command) (closePort func(), err error) {
	chosen := cmd.Flags().Changed("api")
	if o.app == etcdproxy.Application && !chosen {
		return func() {}, nil
	}

	ln, note, err := listenForAPI(o.api, chosen)
	if err != nil {
		return nil, err
	}
	o.services = append(o.services, func(ctx context.Context, c *cluster) (func() error, string, error) {
		run, err := openAPI(ctx, c, ln, cmd.ErrOrStderr())
		return run, note + apiHint(o.app, ln.Addr().String()), err
	})
	return func() { _ = ln.Close() }, nil
}

// listenForAPI opens the proxy's port. If the user has not chosen the address and it is taken, perhaps by another demo,
// listenForAPI takes a free port, and returns a note that says so.
func listenForAPI(address string, chosen bool) (ln net.Listener, note string, err error) {
	addr, name, err := ui.ParseAddress(address)
	if err != nil || !config.IsLoopback(name) {
		return nil, "", cli.Misused(fmt.Errorf("--api must be a port, or a loopback address such as %s, got %q",
			defaultAPIAddress, address))
	}

	ln, err = net.Listen("tcp", addr)
	if err == nil {
		return ln, "", nil
	}
	if chosen {
		return nil, "", fmt.Errorf("%w; use --api to choose another address", err)
	}

	ln, err = net.Listen("tcp", net.JoinHostPort(name, "0"))
	if err != nil {
		return nil, "", err
	}
	return ln, fmt.Sprintf("NOTE: %s is taken, perhaps by another demo. Wherever the README or\n"+
		"the manual has that address, use %s instead.\n\n", forCurl(addr), forCurl(ln.Addr().String())), nil
}

// forCurl returns an address as the manual writes it.
func forCurl(address string) string {
	if port, ok := strings.CutPrefix(address, host+":"); ok {
		return "localhost:" + port
	}
	return address
}

// apiHint tells the user how to call an application through the proxy at address.
func apiHint(app, address string) string {
	const write = "\n  curl -H 'Idempotency-Key: first' -d '{\"data\":\"%s\"}' %s/request"

	address = forCurl(address)
	hint := fmt.Sprintf("Call them with curl, grpcurl or a stub at %s, as the client %q:\n", address, guest)
	switch app {
	case "kv":
		hint += fmt.Sprintf(write, "put colour red", address)
		hint += fmt.Sprintf("\n  curl -d '{\"data\":\"get colour\"}' %s/read", address)
	case "log":
		hint += fmt.Sprintf(write, "hello", address)
	default:
		hint += fmt.Sprintf(write, "YOUR OPERATION", address)
	}
	return hint
}

// admitGuest returns the options for a client with the guest's key. The first call creates that key and grants it.
func (c *cluster) admitGuest(ctx context.Context) (o pbftclient.Options, err error) {
	if c.guest == nil {
		if c.guest, err = c.grantGuest(ctx); err != nil {
			return o, fmt.Errorf("granting the proxy's key: %w", err)
		}
	}

	o = pbftclient.FromConfig(c.config)
	o.Key = c.guest
	o.ClientID = guest

	return o, nil
}

func (c *cluster) grantGuest(ctx context.Context) (ed25519.PrivateKey, error) {
	key, err := keys.MakeClient(filepath.Join(c.dir, guest+".pem"), guest)
	if err != nil {
		return nil, err
	}
	grant, err := pbftclient.NewGrant(guest, crypto.FormatPublicKey(keys.Public(key)),
		request.RightSubmit|request.RightRead)
	if err != nil {
		return nil, err
	}

	return key, c.administer(ctx, func(ctx context.Context, client *pbftclient.Client) (*pbftclient.Plan, error) {
		return client.PlanGrant(ctx, grant)
	})
}

// openAPI prepares the same proxy as "pbft serve" runs, and returns a function that serves it on ln until ctx ends.
func openAPI(ctx context.Context, c *cluster, ln net.Listener, stderr io.Writer) (run func() error, err error) {
	options, err := c.admitGuest(ctx)
	if err != nil {
		return nil, err
	}
	proxy.Configure(&options)
	client, err := pbftclient.New(options)
	if err != nil {
		return nil, err
	}

	return func() error {
		defer client.Close()
		// A proxy that stops finishes its calls first. If the user has stopped too many replicas, Ctrl-C would hang.
		defer context.AfterFunc(ctx, func() { _ = client.Close() })()

		log, flush := cli.NewLog(stderr, "text", slog.LevelWarn)
		defer flush()
		return proxy.Serve(ctx, ln, proxy.Options{
			Client: client, Name: guest, Config: c.config, Version: cli.Version("pbft demo"), Logger: log,
		})
	}, nil
}
