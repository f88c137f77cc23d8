package command

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/server/replica"
)

// All hosts of a cluster can share one configuration file. This file applies what differs between them: the data
// directory, the listen address, and which replica a host runs.

// hostOptions says how this host runs its replica. An empty string overrides nothing in the configuration file.
type hostOptions struct {
	dataDir string
	listen  string
	hold    bool

	service      *options // service holds the options of the package's service, if the command concerns its replica.
	dataDirGiven bool     // dataDirGiven is set if a flag or a variable has named dataDir.
	signalled    bool     // signalled is set once a signal has stopped the replicas.
}

// define adds the flags to the root command's flag set, which must already include config, index and key.
func (h *hostOptions) define(fs *pflag.FlagSet) {
	h.defineDataDir(fs)
	fs.StringVar(&h.listen, "listen", "",
		"listen on this `ADDRESS`, such as 0.0.0.0 for all of them (default: listen in the configuration)")
	fs.BoolVar(&h.hold, "hold", false,
		"if the replica ends by itself, exit only after a signal, so that a container does not restart in a loop")
	cli.MentionEnv(fs, "config", "index", "key", "data-dir", "listen")

	// Existing units and manifests may pass this flag, which has no effect.
	fs.String("found-until", "", "")
	fs.Lookup("found-until").Hidden = true
}

func (h *hostOptions) defineDataDir(fs *pflag.FlagSet) {
	fs.StringVar(&h.dataDir, "data-dir", "",
		"keep the data in `DIR`/INDEX (default: data_dir in the configuration, or ./data)")
}

// readEnv sets the root command's flags from the environment, unless the command line has set them. It also
// looks for the package's service, whose settings loadConfig applies.
func (o *options) readEnv(fs *pflag.FlagSet) error {
	flags := []string{"config", "data-dir", "listen"}
	if !o.all { // --all takes precedence over the variables that select a single replica.
		flags = append(flags, "index", "key")
	}
	if err := cli.ReadEnv(fs, flags...); err != nil {
		return err
	}

	o.indexGiven = fs.Changed("index")
	o.host.dataDirGiven = fs.Changed("data-dir")
	return o.findService(fs.Changed("config"))
}

// loadConfig reads the configuration file, applies the data directory of this host, and checks the directory's name.
func (o *options) loadConfig() (*config.Config, error) {
	cfg, err := readConfig(o.config)
	if err != nil {
		return nil, err
	}

	o.followService(cfg)
	if o.host.dataDir == "" {
		o.host.dataDir = fallbackDataDir(cfg)
	}

	source := o.config
	if o.host.dataDir != "" {
		source = "--data-dir or PBFT_DATA_DIR"
		err = cfg.SetHostValue("data_dir", o.host.dataDir)
	}
	if err == nil {
		_, err = cfg.LocateData(0)
	}
	if err != nil {
		return nil, cli.BadConfig(fmt.Errorf("%s: %w", source, err))
	}
	return cfg, nil
}

// applyListen overrides the listen address. A port is accepted only if it is the one that the replica has anyway,
// because the other replicas and the clients take the ports from their own configurations.
func (h *hostOptions) applyListen(cfg *config.Config, indices []int) error {
	if h.listen == "" {
		return nil
	}
	const source = "--listen or PBFT_LISTEN"
	host, port, err := net.SplitHostPort(h.listen)
	if err != nil { // There is no port.
		host = h.listen
		port = ""
	}
	for _, i := range indices {
		node := cfg.Nodes[i]
		if port != "" && !node.Removed && port != strconv.Itoa(node.Port) {
			return cli.Misused(fmt.Errorf("%s is %q, but the configuration gives replica %d the port %d; "+
				"specify only a host name or an IP address", source, h.listen, i, node.Port))
		}
	}
	if err := cfg.SetHostValue("listen", cmp.Or(host, "0.0.0.0")); err != nil {
		return cli.Misused(fmt.Errorf("%s: %w", source, err))
	}
	return nil
}

// errWhichReplica is the error if nothing indicates which replica to run.
var errWhichReplica = errors.New("specify which replica to run with -i INDEX, or run all of them with --all")

// findIndex works out which replica this host runs, and sets o.Index. It normally looks up the replica's key in the
// configuration. If the key is not listed, as happens when the key has changed and the file was not updated, it uses
// the index of the existing data directory. The replica then verifies the key against the members that its data
// records.
func (o *options) findIndex(cfg *config.Config) error {
	if !cfg.Keyed() {
		return cli.Misused(errWhichReplica)
	}
	files := o.keyFiles()
	if len(files) == 0 {
		return cli.Misused(fmt.Errorf("there is no %s or replica-INDEX.pem beside %s; "+
			"specify this replica's key file with --key or PBFT_KEY", founderKey, o.config))
	}
	found, unreadable := keyOwners(cfg, files)
	if len(found) == 0 && unreadable != nil {
		return unreadable
	}
	if len(found) == 0 {
		found = dataOwners(cfg, files)
	}
	indices := slices.Sorted(maps.Keys(found))
	switch {
	case len(indices) == 0:
		return cli.BadConfig(fmt.Errorf("the key in %s does not belong to any replica in %s; "+
			"if the replica was added or its key was changed, use the configuration that \"pbft member list --file\" prints",
			files[0], o.config))
	case len(indices) > 1:
		return cli.Misused(fmt.Errorf("this host has keys or data of the replicas %v; %w", indices, errWhichReplica))
	}
	o.Index = indices[0]
	if !exists(o.of(cfg, o.Index).KeyFile) { // The file is named after another index.
		o.KeyFile = strings.TrimSuffix(found[o.Index], replica.NextKey)
	}
	return nil
}

// keyFileName matches the names of the key files that a replica looks for beside the configuration.
var keyFileName = regexp.MustCompile(`^replica(-\d+)?\.pem(\.next)?$`)

// keyFiles returns the files that may hold this replica's current or next key.
func (o *options) keyFiles() (files []string) {
	if o.KeyFile != "" {
		files = []string{o.KeyFile}
		if exists(o.KeyFile + replica.NextKey) {
			files = append(files, o.KeyFile+replica.NextKey)
		}
		return files
	}
	dir := filepath.Dir(o.config)
	entries, _ := os.ReadDir(dir) // If the directory cannot be listed, the user is asked for --key.
	for _, e := range entries {
		if keyFileName.MatchString(e.Name()) {
			files = append(files, filepath.Join(dir, e.Name()))
		}
	}
	return files
}

// keyOwners finds the replicas whose keys are in the given files, and maps each replica's index to the name of its
// file. unreadable is the first error from reading a current key.
func keyOwners(cfg *config.Config, files []string) (found map[int]string, unreadable error) {
	found = map[int]string{}
	for _, file := range files {
		key, err := keys.ReadKey(file)
		if err != nil {
			if !strings.HasSuffix(file, replica.NextKey) {
				unreadable = cmp.Or(unreadable, err)
			}
			continue
		}
		public := crypto.FormatPublicKey(keys.Public(key))
		if i := slices.IndexFunc(cfg.Nodes, func(n config.Node) bool { return n.Key == public }); i >= 0 {
			found[i] = file
		}
	}
	return found, unreadable
}

// dataOwners is like keyOwners, but for the replicas that have a data directory on this host. If a key file is named
// after one of those replicas, the replicas without such a file are ignored.
func dataOwners(cfg *config.Config, files []string) map[int]string {
	withData := map[int]string{}
	named := map[int]string{}
	for i := range cfg.Nodes {
		dir, err := cfg.LocateData(i)
		if err != nil || !exists(dir) {
			continue
		}
		withData[i] = files[0]
		for _, file := range files {
			if filepath.Base(file) == keys.ReplicaKey(i) {
				named[i] = file
			}
		}
	}
	if len(named) > 0 {
		return named
	}
	return withData
}
