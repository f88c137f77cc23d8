package command

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/etcd/users"
)

// planAccess reports whether the etcd of a snapshot required passwords, and returns the text of the file of users, if
// there is to be one. shared is set if other organisations import the same snapshot.
func (p *program) planAccess(file string, shared bool) (protected bool, usersFile string, err error) {
	protected, all, err := etcdAuthentication(file)
	switch {
	case !protected: // If the file is unreadable, the import itself fails, after it has checked its other arguments.
		return false, "", nil
	case err != nil:
		return true, "", fmt.Errorf("%s: %w", file, err)
	case shared:
		p.warnAll([]string{"no passwords are kept, because every organisation with this snapshot has their hashes, and " +
			"can try to guess them; choose new passwords, as in docs/etcd.md#passwords"})
		return true, "", nil
	}
	return true, p.keepPasswords(all), nil
}

// requirePasswords marks the configuration of a founded cluster that is about to receive data that had passwords.
func (r *recovery) requirePasswords() error {
	if !r.own.Signed() {
		return cli.BadConfig(fmt.Errorf("this data needed a password in etcd, but the replicas would serve it to anybody, "+
			"because %s lacks client_auth: %s; found a cluster with keys", r.config, config.Signature))
	}

	r.own.HadPasswords = true
	return cli.WriteConfig(r.config, nil, r.own, func(w string) { r.warnAll([]string{w}) })
}

// keepPasswords returns the lines of those users that gain nothing from having all the rights of a proxy, and names the
// others.
func (p *program) keepPasswords(all []etcdUser) string {
	var lines strings.Builder
	var kept, restricted, unusable []string
	for _, u := range all {
		name := strconv.Quote(u.Name)
		line, usable := users.Line(u.Name, u.Hash)
		switch {
		case !u.Root:
			restricted = append(restricted, name)
		case !usable:
			unusable = append(unusable, name)
		default:
			kept = append(kept, name)
			lines.WriteString(line)
		}
	}

	if kept != nil {
		p.names.Notef(p.stderr, "these users keep their passwords: %s", strings.Join(kept, ", "))
	}
	if restricted != nil {
		p.warnAll([]string{"these users are left out, because they lack the role root, and would gain rights: " +
			strings.Join(restricted, ", ")})
	}
	if unusable != nil {
		p.warnAll([]string{"these users are left out, because they have no password, or a name or hash that a file of " +
			"users cannot hold: " + strings.Join(unusable, ", ")})
	}
	return lines.String()
}
