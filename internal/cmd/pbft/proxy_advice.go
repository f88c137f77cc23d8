package pbft

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net"
	"path/filepath"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/cmd/etcdflags"
	"github.com/pbft-go/pbft/internal/etcd/users"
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
	if !isFile(keys.AdminFile(filepath.Dir(p.options.config))) {
		return p.line("key", name+".pem"), fmt.Sprintf("\nThis host has no administrator's key, so have an "+
			"administrator grant the name %s to the new public key before you start the proxy.", name)
	}
	return p.line("grant", name, "--key-file", name+".pem"),
		"\nIf the grant is only proposed, start the proxy once the other administrators have approved it."
}

// refuseOpenProxy returns the error for a proxy that would serve strangers.
func (p *program) refuseOpenProxy(open etcdflags.OpenError, etcd bool) error {
	cfg, _, err := config.LoadForClient(p.options.config)
	keyless := (err == nil && !cfg.Signed()) || (p.options.replicas != nil && !p.options.configGiven)
	if keyless && !etcd {
		return errNeedsNoProxy
	}

	var commands []string
	var note string
	name := newProxyName()
	serve := []any{"serve"}
	if p.options.key == "" && !keyless {
		var create string
		create, note = p.adviseKey(name)
		commands = append(commands, create)
		serve = []any{"--key", name + ".pem", "serve"}
	}

	// Passwords may leave the machine only with TLS, for which there may be no certificate yet.
	address := open.Addr
	if !open.IsLoopback() {
		_, port, _ := net.SplitHostPort(address) // A socket has none.
		address = net.JoinHostPort("127.0.0.1", cmp.Or(port, "8080"))
	}

	// The proxy's index page lists its calls, and suits every application.
	file := name + ".users"
	listen := "--listen"
	call := fmt.Sprintf("curl -K %s %s", users.CurlFile(file), escape.ShellWord("http://"+address+"/"))
	if etcd {
		listen = "--etcd"
		call = fmt.Sprintf(`ETCDCTL_PASSWORD="$(cat %s)" etcdctl --endpoints %s --user %s get colour`,
			users.SecretFile(file), escape.ShellWord(address), users.FirstUser)
	}
	serve = append(serve, listen, address, "--"+etcdflags.UsersFlag, file, "--"+etcdflags.GenerateFlag)
	commands = append(commands, p.line(serve...))

	return cli.Misused(fmt.Errorf("%w\nTo serve this machine with a new password, run:\n  %s%s\n"+
		"Then call the proxy:\n  %s\nTo serve other machines, see docs/proxy.md.",
		open, strings.Join(commands, "\n  "), note, call))
}
