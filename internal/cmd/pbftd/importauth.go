package pbftd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/etcd/snapshot"
	"github.com/pbft-go/pbft/internal/etcd/users"
)

// planAccess says what an import does to etcd's authentication, and returns the text of the file of users, if there is
// to be one. shared is set if other organisations import the same snapshot. It asks whether to go on only on a
// terminal, because scripts must keep working.
func (p *program) planAccess(file string, shared, accepted bool) (usersFile string, err error) {
	protected, all, err := snapshot.Authentication(file)
	if !protected { // If the file is unreadable, the import itself fails, after it has checked its other arguments.
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", file, err)
	}

	p.warnAll([]string{"this etcd has authentication enabled, but unless a proxy is started with --users-file, " +
		"every caller will be able to read and write everything, with any password or none; " +
		"see docs/etcd-migration.md#users-and-roles"})

	if shared {
		p.warnAll([]string{"no passwords are kept, because every organisation with this snapshot has their hashes, and " +
			"can try to guess them; choose new passwords, as in docs/etcd.md#passwords"})
	} else {
		usersFile = p.keepPasswords(all)
	}

	if input, ok := p.stdin.(io.Writer); accepted || !ok || !cli.IsTerminal(input) {
		return usersFile, nil
	}
	return usersFile, p.confirmOpenStore()
}

// keepPasswords returns the lines of those users that gain nothing from having all the rights of a proxy, and names the
// others.
func (p *program) keepPasswords(all []snapshot.User) string {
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

func (p *program) confirmOpenStore() error {
	fmt.Fprint(p.stderr, "Import the data without its access control? [y/N] ")
	answer, _ := bufio.NewReader(p.stdin).ReadString('\n') // No answer means no.

	switch strings.ToLower(strings.TrimSpace(answer)) {
	case "y", "yes":
		return nil
	}
	return errors.New("nothing was imported; to accept the loss of authentication, answer yes or add --yes")
}
