package demo

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/client/ui"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/files"
	"github.com/pbft-go/pbft/internal/cli/demofault"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/command"
)

const (
	replicas     = 4
	host         = "127.0.0.1"
	startTimeout = 2 * time.Minute // startTimeout is generous, because it only guards against a hang.
)

// A cluster is the demo's temporary directory and the processes that run in it. It implements ui.Controls.
type cluster struct {
	dir       string
	file      string // file is the path of the configuration.
	config    *config.Config
	admin     ed25519.PrivateKey
	guest     ed25519.PrivateKey // guest is nil until admitGuest has been called.
	processes []*process
	early     atomic.Bool // early is the value of early_commit in the file.
}

// newCluster creates the keys and the configuration. If it succeeds, the caller must call remove.
func newCluster(appSettings []byte) (*cluster, error) {
	dir, err := os.MkdirTemp("", "pbft-demo-")
	if err != nil {
		return nil, err
	}
	c := &cluster{dir: dir}
	err = c.create(appSettings)
	if err != nil {
		return nil, errors.Join(err, c.remove())
	}
	return c, nil
}

func (c *cluster) create(appSettings []byte) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	c.dir, err = filepath.Abs(c.dir)
	if err != nil {
		return err
	}
	c.file = filepath.Join(c.dir, "pbft.yaml")
	ports, err := choosePorts(2*replicas, ephemeralPorts(), isFree)
	if err != nil {
		return err
	}
	c.admin, err = keys.MakeClient(filepath.Join(c.dir, "admin.pem"), request.AdminClient)
	if err != nil {
		return err
	}
	secret := rand.Text()
	id := demofault.ClusterID(secret)
	text := fmt.Appendf(appSettings, "cluster_id: %x\n%s: %d\ndata_dir: %q\nclient_auth: %s\nadmins:\n  - %s\nnodes:\n",
		id[:], rules.RulesVersionName, rules.Latest, filepath.Join(c.dir, "data"), config.Signature,
		crypto.FormatPublicKey(keys.Public(c.admin)))
	text = append([]byte("reply_policy: listed\nallow_reply_hosts: [localhost, 127.0.0.1]\nearly_commit: off\n"), text...)
	for i := range replicas {
		key, err := keys.MakeReplicaKey(filepath.Join(c.dir, keys.ReplicaKey(i)))
		if err != nil {
			return err
		}
		text = fmt.Appendf(text, "  - {host: %s, port: %d, peer_port: %d, key: %s}\n",
			host, ports[i], ports[replicas+i], crypto.FormatPublicKey(keys.Public(key)))
	}
	c.config, err = config.Parse(c.file, text)
	if err != nil {
		return err
	}
	for i := range replicas {
		if err := command.MarkFounder(c.config, i); err != nil {
			return err
		}
		c.processes = append(c.processes, &process{
			command: []string{program, "demo", replicaCommand, "-i", strconv.Itoa(i), "-c", c.file}, secret: secret,
			dir: c.dir, data: c.config.ReplicaDir(i), log: filepath.Join(c.dir, fmt.Sprintf("replica-%d.log", i)),
		})
	}
	return keys.WriteNew(c.file, text, 0o644)
}

// clientOptions returns the options for a client with the administrator's key.
func (c *cluster) clientOptions() pbftclient.Options {
	o := pbftclient.FromConfig(c.config)
	o.Key = c.admin
	o.ClientID = request.AdminClient
	return o
}

// start starts the replicas, and waits until all of them are healthy.
func (c *cluster) start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	failed := make(chan error, len(c.processes))
	for i, p := range c.processes {
		exited, err := p.start()
		if err != nil {
			return fmt.Errorf("starting replica %d: %w", i, err)
		}
		go func() {
			select {
			case <-exited:
				failed <- fmt.Errorf("replica %d could not start: %s", i, p.lastWords())
				cancel()
			case <-ctx.Done():
			}
		}()
	}
	client, err := pbftclient.New(c.clientOptions())
	if err != nil {
		return err
	}
	defer client.Close()
	_, err = client.WaitHealthy(ctx)
	select {
	case err = <-failed:
	default:
	}
	return err
}

// administer plans a change and makes it, as the only administrator.
func (c *cluster) administer(
	ctx context.Context, plan func(context.Context, *pbftclient.Client) (*pbftclient.Plan, error),
) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	client, err := pbftclient.New(c.clientOptions())
	if err != nil {
		return err
	}
	defer client.Close()

	planned, err := plan(ctx, client)
	if err != nil {
		return err
	}
	_, err = client.Apply(ctx, planned)
	return err
}

// remove kills the replicas and deletes the directory.
func (c *cluster) remove() error {
	for _, p := range c.processes {
		p.retire()
	}
	return os.RemoveAll(c.dir)
}

// Condition implements ui.Controls.
func (c *cluster) Condition(replica int) string {
	if replica < 0 || replica >= len(c.processes) { // The demo does not run replicas that the user has added.
		return ""
	}
	return c.processes[replica].condition()
}

// Liar implements ui.Controls.
func (c *cluster) Liar() int {
	return slices.IndexFunc(c.processes, func(p *process) bool {
		return p.condition() != ui.Stopped && p.current.Load().lying.Load()
	})
}

// Do implements ui.Controls.
func (c *cluster) Do(replica int, a ui.Action) error { return c.processes[replica].do(a) }

// ForgetLies implements ui.Controls.
func (c *cluster) ForgetLies() (err error) {
	// All stop before any starts, so that no liar is still at work beside a replica that has forgotten.
	for _, p := range c.processes {
		err = errors.Join(err, p.do(ui.Stop))
	}

	for _, p := range c.processes {
		evidence := filepath.Join(p.data, "log", "evidence")
		err = errors.Join(err, os.RemoveAll(evidence), p.do(ui.Restart))
	}
	return err
}

// EarlyCommit implements ui.Controls.
func (c *cluster) EarlyCommit() bool { return c.early.Load() }

var earlyCommitLine = regexp.MustCompile(`(?m)^early_commit:.*\n`)

// SetEarlyCommit implements ui.Controls. Like an operator, it edits the file and restarts the running replicas.
func (c *cluster) SetEarlyCommit(on bool) error {
	text, err := os.ReadFile(c.file) // The user's commands may have updated it.
	if err != nil {
		return err
	}
	text = earlyCommitLine.ReplaceAll(text, nil)
	if !on {
		text = append(text, "early_commit: off\n"...)
	}
	if err := files.Replace(c.file, files.Bytes(text)); err != nil {
		return err
	}
	c.early.Store(on)
	for _, p := range c.processes {
		if p.condition() != ui.Stopped {
			err = errors.Join(err, p.do(ui.Restart))
		}
	}
	return err
}
