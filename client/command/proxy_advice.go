package command

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/etcdproxy"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file refuses an unsafe proxy, with the commands that start a safe one.

// newProxyName returns a name for a proxy's key. It is random, because a grant replaces any other of the same name,
// which may be that of another host's proxy.
func newProxyName() string { return "web-" + strings.ToLower(rand.Text()[:5]) }

// refuseDefaultKey returns the error for a proxy that has been given no key.
func (p *program) refuseDefaultKey() error {
	name := newProxyName()
	command, note := p.adviseKey(name)
	return cli.Misused(fmt.Errorf("a proxy needs a key of its own, because every caller acts with it; name one with "+
		"--key, or run this command and add --key %s.pem:\n  %s%s", name, command, note))
}

// adviseKey returns the command that creates the key in NAME.pem, and a line about what it may leave to be done.
func (p *program) adviseKey(name string) (command, note string) {
	adminFile := keys.AdminFile(filepath.Dir(p.options.config))
	if !isFile(adminFile) {
		return p.line("key", name+".pem"), fmt.Sprintf("\nThis host has no administrator's key, so have an "+
			"administrator grant the name %s to the new public key before you start the proxy.", name)
	}
	if organisation := p.ownEnding(adminFile); organisation != "" {
		return p.line("grant", name+"@"+organisation, "--key-file", name+".pem"), ""
	}
	return p.line("grant", name, "--key-file", name+".pem"),
		"\nIf the grant is only proposed, start the proxy once the other administrators have approved it."
}

// ownEnding returns the ending of the names that the administrator with a key file can grant alone, or "".
func (p *program) ownEnding(adminFile string) string {
	cfg, _, err := config.LoadForClient(p.options.config)
	if err != nil || cfg.RulesVersion < rules.OwnClientsSince {
		return ""
	}

	key, err := keys.ReadPublic(adminFile)
	if err != nil {
		return ""
	}
	return rules.ParseOwners(cfg.Organisations)[crypto.FormatPublicKey(key)]
}

// hasAdminsKey reports whether the chosen key is the administrator's file beside the configuration.
func (p *program) hasAdminsKey() bool {
	chosen, err := os.Stat(p.options.key)
	admins, _ := os.Stat(keys.AdminFile(filepath.Dir(p.options.config)))
	return err == nil && os.SameFile(chosen, admins)
}

// refuseOpenProxy returns the error for a proxy that would serve strangers.
func (p *program) refuseOpenProxy(cmd *cobra.Command, open etcdproxy.OpenError, etcd bool) error {
	cfg, _, err := config.LoadForClient(p.options.config)
	keyless := (err == nil && !cfg.Signed()) || (p.options.replicas != nil && !p.options.configGiven)
	if keyless && !etcd {
		return errNeedsNoProxy
	}

	var commands []string
	var note string
	name := newProxyName()
	if !keyless && (p.options.key == "" || p.hasAdminsKey()) {
		var create string
		p.options.key = ""
		create, note = p.adviseKey(name)
		commands = append(commands, create)
		p.options.key = name + ".pem"
	}

	serve, address := repeatServe(cmd, open.Address)
	if file, needed := importedUsers(cfg); needed {
		commands = append(commands, p.line(append(serve, "--"+etcdproxy.UsersFlag, file)...))
		return cli.Misused(fmt.Errorf("%w\nTo serve the users that were imported from etcd, run:\n  %s%s",
			open, strings.Join(commands, "\n  "), note))
	}

	file := name + ".users"
	commands = append(commands, p.line(append(serve, "--"+etcdproxy.UsersFlag, file, "--"+etcdproxy.GenerateFlag)...))
	return cli.Misused(fmt.Errorf("%w\nTo serve this machine with a new password, run:\n  %s%s\n"+
		"Then call the proxy:\n  %s\nTo serve other machines, see docs/proxy.md",
		open, strings.Join(commands, "\n  "), note, adviseCall(cmd, address, file, etcd)))
}

// importedUsers returns the file of users that an import has left beside a configuration, which may be nil.
func importedUsers(cfg *config.Config) (file string, ok bool) {
	if cfg == nil {
		return "", false
	}
	file, needed := etcdproxy.ImportedUsers(cfg)
	return file, needed && isFile(file)
}

// repeatServe returns the words of the refused command, so that none of its other protections is lost, and the address
// at which this machine can call it. Passwords may leave the machine only with TLS, so the address may be another.
func repeatServe(cmd *cobra.Command, open door.Address) (words []any, local door.Address) {
	local = open
	if !open.IsLoopback() {
		_, port, _ := net.SplitHostPort(open.Addr) // A socket has none.
		local.Network = "tcp"
		local.Addr = net.JoinHostPort("127.0.0.1", cmp.Or(port, "8080"))
	}
	mustMove := local != open && (!open.Secure || open.Network != "tcp")

	words = []any{"serve"}
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		value := flag.Value.String()
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			value = strings.Join(list.GetSlice(), ",")
		}

		switch {
		case !flag.Changed:
		case mustMove && slices.Contains([]string{"listen", "etcd", etcdproxy.ListenFlag}, flag.Name):
			words = append(words, "--"+flag.Name, local.Addr)
		case flag.NoOptDefVal == "":
			words = append(words, "--"+flag.Name, value)
		case value == flag.NoOptDefVal:
			words = append(words, "--"+flag.Name)
		}
	})
	return words, local
}

// adviseCall returns a command that calls a proxy with the password that it has generated for a file of users.
func adviseCall(cmd *cobra.Command, at door.Address, file string, etcd bool) string {
	var trust string
	if at.Secure {
		trust = " --cacert " + escape.ShellWord(cmd.Flag("cert-file").Value.String())
	}

	url := at.Scheme() + "://" + at.Addr
	if etcd {
		return fmt.Sprintf(`ETCDCTL_PASSWORD="$(cat %s)" etcdctl --endpoints %s --user %s%s get colour`,
			users.SecretFile(file), escape.ShellWord(url), users.FirstUser, trust)
	}

	// The proxy's index page lists its calls, and suits every application.
	return fmt.Sprintf("curl%s -K %s %s", trust, users.CurlFile(file), escape.ShellWord(url+"/"))
}
