package auth

import (
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file builds the commands that refusals recommend.

// nameInCommand returns a name as an argument. A stranger chooses it, and an administrator may paste it into a shell.
func nameInCommand(name string) string {
	if escape.Printable(name) != name || strings.HasPrefix(name, "-") {
		return "NAME"
	}
	return escape.ShellWord(name)
}

// grantCommand returns the command that grants a name.
func grantCommand(name string, k crypto.PublicKey) string {
	return "pbft grant " + nameInCommand(name) + " " + crypto.FormatPublicKey(k)
}

// Remedy returns the end of a refusal for lack of a right: the command that adds it to a name's present rights. If any
// of several rights would do, it adds the one that request.Missing names.
func (a *Auth) Remedy(name string, needed request.Rights) string {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.remedy(name, needed)
}

// remedy implements Remedy. The caller must hold a.mu.
func (a *Auth) remedy(name string, needed request.Rights) string {
	added := needed & -needed
	if added&request.NarrowRights != 0 && a.version < rules.RightsSince {
		added = request.RightRead
	}

	rights := a.grants[name].Rights | added
	return phrase.AddRight + " grant " + nameInCommand(name) + " --update --rights " + rights.String()
}
