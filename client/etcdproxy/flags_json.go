package etcdproxy

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"regexp"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/etcd/users"
)

// This file applies the flags that both proxies have to the proxy for JSON and gRPC.

// An Entrance says where and to whom that proxy is open.
type Entrance struct {
	door.Address
	TLS       *door.TLS       // TLS is nil for plain text.
	Users     *users.Registry // Users is nil if no passwords are checked.
	AccessLog *door.AccessLog // AccessLog is nil if calls are not logged.
}

// hasScheme matches the addresses that are written as for etcd. Any other is left to net.Listen.
var hasScheme = regexp.MustCompile(`^(https?://|unixs?:)`)

// CheckJSON replaces Check for a proxy that serves JSON and gRPC at the given address.
func (f *Flags) CheckJSON(listen string, log *slog.Logger) (e *Entrance, err error) {
	f.WarnOfIgnoredEnv(log)

	f.set.VisitAll(func(flag *pflag.Flag) {
		if flag.Changed && f.shared.Lookup(flag.Name) == nil {
			err = fmt.Errorf("--%s works only together with --etcd or --%s", flag.Name, ListenFlag)
		}
	})
	if err := cmp.Or(err, f.checkProtections()); err != nil {
		return nil, cli.Misused(err)
	}

	address, err := f.parseListen(listen)
	if err != nil {
		return nil, cli.Misused(err)
	}
	f.probes, err = parseAll(f.listenProbes, f.certificates.CertFile != "", door.ParseProbeAddress)
	if err != nil {
		return nil, cli.Misused(err)
	}

	if err := f.checkAccess([]door.Address{address}); err != nil {
		return nil, cli.Misused(err)
	}

	f.certificates.PreferHTTP2 = true
	if err := f.load(log); err != nil {
		return nil, cli.BadConfig(err)
	}
	return &Entrance{Address: address, TLS: f.tls, Users: f.options.Users, AccessLog: f.options.AccessLog}, nil
}

func (f *Flags) parseListen(text string) (a door.Address, err error) {
	if text == "" { // It would mean every interface.
		return a, errors.New("--listen is empty; give it an address such as 127.0.0.1:8080, or remove it")
	}

	certified := f.certificates.CertFile != ""
	a = door.Address{Network: "tcp", Addr: text, Secure: certified}
	if hasScheme.MatchString(text) {
		if a, err = door.ParseAddress(text, certified); err != nil {
			return a, err
		}
	}

	if certified && !a.Secure {
		return a, fmt.Errorf("%q asks for plaintext, but certificates are given: use https", text)
	}
	return a, nil
}
