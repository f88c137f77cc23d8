package etcdflags

import (
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/frontend/door"
)

const (
	// UsersFlag is the name of the flag that makes a proxy check passwords.
	UsersFlag     = "users-file"
	plaintextFlag = "allow-plaintext-passwords"

	// defaultTokenSeconds is etcd's default.
	defaultTokenSeconds = 300
)

// passwordFlags holds the values of the flags that concern passwords.
type passwordFlags struct {
	file         string
	tokenSeconds uint32
	plaintext    bool
}

func (p *passwordFlags) define(fs *pflag.FlagSet) {
	fs.StringVar(&p.file, UsersFlag, "", "require the password of a user in this `FILE`, which htpasswd -B writes")
	fs.BoolVar(&p.plaintext, plaintextFlag, false, "with --"+UsersFlag+", serve other machines without TLS")
}

func (p *passwordFlags) defineTokens(fs *pflag.FlagSet) {
	fs.Uint32Var(&p.tokenSeconds, "auth-token-ttl", defaultTokenSeconds,
		"let an unused auth token expire after `SECONDS`")
}

func (p *passwordFlags) check(fs *pflag.FlagSet) error {
	switch {
	case p.file != "":
		return nil
	case fs.Changed(UsersFlag): // An unset variable in a script must not leave the proxy open.
		return fmt.Errorf("--%s needs the name of a file; to check no passwords, omit the flag", UsersFlag)
	case p.plaintext:
		return fmt.Errorf("--%s works only together with --%s", plaintextFlag, UsersFlag)
	}
	return nil
}

// parseAddress parses an address of etcd's API, and checks that it is safe to serve.
func (p *passwordFlags) parseAddress(text string, certified bool) (door.Address, error) {
	if p.file == "" {
		return door.ParseAddress(text, certified)
	}

	a, err := door.ParseAnyAddress(text, certified)
	if err != nil {
		return a, err
	}
	return a, p.checkExposure(a, text)
}

// checkExposure returns an error if passwords would travel to an address in plain text without the operator's consent.
func (p *passwordFlags) checkExposure(a door.Address, text string) error {
	if p.file == "" || !a.IsExposed() || p.plaintext {
		return nil
	}
	return fmt.Errorf("passwords and auth tokens would cross the network to %s unencrypted: use https with "+
		"--cert-file and --key-file or, if you trust that network, add --%s", text, plaintextFlag)
}

// load returns the users, or nil if the proxy checks no passwords.
func (p *passwordFlags) load() (*users.Registry, error) {
	if p.file == "" {
		return nil, nil
	}

	seconds := p.tokenSeconds
	if seconds == 0 { // As in etcd, 0 stands for the default.
		seconds = defaultTokenSeconds
	}

	registry, err := users.Load(p.file, time.Duration(seconds)*time.Second)
	if err != nil {
		return nil, fmt.Errorf("--%s: %w", UsersFlag, err)
	}
	return registry, nil
}
