package command

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// These files are written next to the configuration.
const (
	certificates = "cluster.crt" // certificates holds the certificates of all replicas.
	adminKey     = "admin.pem"   // adminKey holds the private key of the first administrator.
)

// defaultApp is the application of a configuration that names none.
const defaultApp = "log"

// unchosenApp is the warning for a founder who may not know that there was a choice.
const unchosenApp = "nobody has chosen an application, so the cluster gets \"" + defaultApp + "\" for good, which " +
	"only appends operations to a list and has no reads; for a key-value store, create a cluster with --app kv instead"

// describeApp returns the line that tells founders which application their cluster runs.
func describeApp(name string) string {
	return fmt.Sprintf("Application: %s, which cannot be changed later\n", escape.Printable(name))
}

func (p *program) initCommand() *cobra.Command {
	var hosts []string
	var appName string
	cmd := &cobra.Command{
		Use:   "init DIR",
		Short: "Create the configuration and the keys of a new cluster",
		Long: `init creates DIR and writes the configuration of a new cluster to it, along with a
private key for each replica, and the replicas' certificates for tools such as
curl. It never overwrites a file. By default, the replicas run on this machine and
keep their data in DIR. Unless DIR has a .gitignore, it gets one for the keys and data.

With --hosts, they run on those hosts instead. Copy ` + defaultConfig + ` and one replica's key
file to each host, and delete the key file here. Start the replicas, and then run
"pbft found" here.
If several organisations run the replicas and no key may leave its host, use describe
and assemble instead.

Clients need keys too. ` + adminKey + ` is the key of the administrator, who grants access
to other clients. The application that --app selects cannot be changed later.`,
		Args: cli.Args(1, 1, "one directory"),
		RunE: func(cmd *cobra.Command, args []string) error {
			app, err := p.apps.Find(appName)
			if err != nil {
				return cli.Misused(fmt.Errorf("--app must be one of %s, got %q", strings.Join(p.apps.Names(), ", "), appName))
			}

			if err := p.initCluster(args[0], hosts, app); err != nil {
				return err
			}
			if app.Name == defaultApp && !cmd.Flags().Changed("app") {
				p.names.Notef(p.stderr, "warning: %s", unchosenApp)
			}
			return nil
		},
	}
	cmd.Flags().StringSliceVar(&hosts, "hosts", nil,
		"one `HOST[:PORT],…` for each replica (default: four on this machine)")
	cmd.Flags().StringVar(&appName, "app", p.apps[0].Name,
		"the `NAME` of the application, which becomes state_machine: "+strings.Join(p.apps.Names(), ", "))
	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "state-machine" || name == "state_machine" { // Accept the configuration key as an alias.
			name = "app"
		}
		return pflag.NormalizedName(name)
	})
	return cmd
}

// initCluster creates the files of a cluster.
func (p *program) initCluster(dir string, hosts []string, app apps.App) error {
	nodes, err := nodesOf(hosts)
	if err != nil {
		return cli.Misused(err)
	}
	file := filepath.Join(dir, defaultConfig)
	_, err = os.Stat(file)
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w; choose another directory", file, fs.ErrExist)
	}
	data := "" // data stays empty for other hosts, whose paths are unknown.
	if hosts == nil {
		data, err = filepath.Abs(filepath.Join(dir, "data"))
		if err != nil {
			return err
		}
	}
	checked, err := config.Parse(file, configOf(nodes, "", data)) // Validate before any file is written.
	if err != nil {
		return cli.BadConfig(err)
	}
	nodes = checked.Nodes // The certificates need the hosts in canonical form.
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := makeKeys(file, nodes); err != nil {
		return err
	}
	admin, err := keys.MakeClient(filepath.Join(dir, adminKey), request.AdminClient)
	if err != nil {
		return err
	}
	text := configOf(nodes, crypto.FormatPublicKey(admin.Public().(ed25519.PublicKey)), data)
	if err := keys.WriteNew(file, append(text, app.YAML()...), 0o644); err != nil {
		return err
	}

	// Marks for other hosts would be copied there again whenever a host is rebuilt.
	isLocal := founding.IsLocal(checked)
	for i := 0; isLocal && i < len(nodes); i++ {
		if err := storage.MarkFounder(founding.MarkedDir(file, i), nodes[i].Key); err != nil {
			return err
		}
	}

	p.printMade(dir, nodes, soleAdmin, hosts != nil, app.Name, false)
	found := fmt.Sprintf("%s -c %s found", p.names.Other, escape.ShellWord(file))
	switch {
	case !isLocal:
		fmt.Fprintf(p.stdout, "Once all replicas have started, found the cluster:\n  %s\n", found)
	case hosts != nil:
		fmt.Fprintf(p.stdout, "Replicas that run outside %s lack its founding marks, and wait for \"%s\".\n",
			escape.ShellWord(dir), found)
	}
	return p.emitCluster(file)
}

// secrets lists what must stay out of git in a cluster's directory: keys, proxies' passwords, and data.
const secrets = "/*.pem\n/*.pem.*\n/*.secret\n/*.curl\n/*.users\n/*.htpasswd\n/data/\n/founded-*\n"

// makeKeys creates the private keys and certificates of all replicas next to the configuration file, and stores the
// public keys in nodes.
func makeKeys(file string, nodes []config.Node) error {
	if ignore := filepath.Join(filepath.Dir(file), ignoreName); !exists(ignore) {
		if err := keys.WriteNew(ignore, []byte(secrets), 0o644); err != nil {
			return err
		}
	}

	var all []byte
	for i := range nodes {
		key, err := keys.MakeReplicaKey(keyFile(file, i))
		if err != nil {
			return err
		}
		c, err := keys.NewCertificates(key, nodes[i].Host)
		if err != nil {
			return err
		}
		nodes[i].Key = crypto.FormatPublicKey(key.Public().(ed25519.PublicKey))
		all = append(all, c.Stored().PEM()...)
	}
	return keys.WriteNew(filepath.Join(filepath.Dir(file), certificates), all, 0o644)
}

// firstPort is the port of the first replica on a host.
const firstPort = 30000

// nodesOf assigns an address to every replica.
func nodesOf(hosts []string) ([]config.Node, error) {
	if hosts == nil {
		hosts = []string{"localhost", "localhost", "localhost", "localhost"}
	}
	onHost := map[string]int{}
	nodes := make([]config.Node, len(hosts))
	for i, h := range hosts {
		h = strings.TrimSpace(h)
		host, port, err := net.SplitHostPort(h)
		if err != nil { // The entry has no port.
			host = strings.Trim(h, "[]")
			port = strconv.Itoa(firstPort + onHost[host])
			onHost[host]++
		}
		number, err := strconv.Atoi(port)
		if err != nil || host == "" {
			return nil, fmt.Errorf("--hosts: each entry must be HOST or HOST:PORT, got %q", h)
		}
		nodes[i] = config.Node{Host: host, Port: number}
	}
	return nodes, nil
}

// configOf returns the configuration of a new cluster. Its ID is random, so that it does not depend on the addresses. A
// cluster on a single machine also gets its own data directory, because another cluster may have left data in the
// default one.
func configOf(nodes []config.Node, admin, data string) []byte {
	var id crypto.ClusterID
	_, _ = rand.Read(id[:]) // Read never fails.
	id = founding.Guard(id)

	var b bytes.Buffer
	fmt.Fprintf(&b, "# All replicas and clients have this file. It holds no secret.\ncluster_id: %x\n", id[:])
	fmt.Fprintf(&b, "%s: %d\nnodes:\n", rules.RulesVersionName, rules.Latest)
	for _, n := range nodes {
		key := ""
		if n.Key != "" {
			key = ", key: " + n.Key
		}
		fmt.Fprintf(&b, "  - {host: %q, port: %d%s}\n", n.Host, n.Port, key)
	}
	if nodes[0].Key != "" {
		fmt.Fprintf(&b, "reply_policy: %s\n", config.ReplyListed)
	}
	if data != "" {
		fmt.Fprintf(&b, "data_dir: %q\n", data)
	}
	if admin != "" {
		fmt.Fprintf(&b, "client_auth: %s\nadmins:\n  - %s\n", config.Signature, admin)
	}
	return b.Bytes()
}

// soleAdmin describes the key of an administrator who needs no approval from others.
const soleAdmin = "the administrator, who grants access to other clients"

// printMade lists the new files and the next steps. admin describes the holder of the administrator's key, and is
// empty if there is none. app is the name of the cluster's application.
func (p *program) printMade(dir string, nodes []config.Node, admin string, hosts bool, app string, spaces bool) {
	fmt.Fprintf(p.stdout, "Created these files in %s:\n\n", escape.ShellWord(dir))
	line := func(name, what string) { fmt.Fprintf(p.stdout, "  %-16s %s\n", name, what) }
	line(defaultConfig, fmt.Sprintf("configuration of %d replicas, which every host needs", len(nodes)))
	for i, n := range nodes {
		what := fmt.Sprintf("private key of replica %d", i)
		if !config.IsLoopback(n.Host) {
			what += ", which only " + n.Host + " may have"
		}
		line(filepath.Base(keyFile("", i)), what)
	}
	if admin != "" {
		line(adminKey, "private key of "+admin)
	}
	line(certificates, "certificates of the replicas, for curl --cacert and similar tools")

	var etcdctlFlags string
	if exists(filepath.Join(dir, users.ImportedFile)) {
		line(users.ImportedFile, "hashes of etcd's passwords, for the --users-file of your proxies")
		etcdctlFlags = " --user root"
	}

	fmt.Fprint(p.stdout, "\n", describeApp(app))
	if !hosts {
		file := escape.ShellWord(filepath.Join(dir, defaultConfig))
		client := p.names.Other + " -c " + file
		start, use := "--all -c "+file, client+" "+firstCommand(app)
		if app == "etcd" {
			start, use = "etcd "+escape.ShellWord(dir), "etcdctl"+etcdctlFlags+" put colour green"
		}
		if spaces { // An administrator's key writes in no space.
			use = client + " space list"
		}
		fmt.Fprintf(p.stdout, "\nStart it: %s %s\nUse it:   %s\n", p.names.Self, start, use)
		return
	}
	fmt.Fprintf(p.stdout, "\nTo start replica 0, run this on its host, in the directory with %s and its key:\n  %s -i 0\n",
		defaultConfig, p.names.Self)
}

// firstCommand returns the arguments of a pbft command that suits the application.
func firstCommand(app string) string {
	switch app {
	case "kv":
		return "put colour green"
	case rules.ProgramApp:
		return "program propose FILE"
	}
	return "submit hello"
}
