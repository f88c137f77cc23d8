package config

import (
	"bytes"
	"regexp"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

// passwordsMark matches the comment that marks a cluster whose data needed a password in etcd. It is not a setting for
// the same reason as joiningMark.
var passwordsMark = regexp.MustCompile(`(?m)^[ \t]*` + phrase.HadPasswords + `\b`)

// MarkPasswords returns the text of a configuration file with the comment for c.HadPasswords, if that is set.
func (c *Config) MarkPasswords(text []byte) []byte {
	if !c.HadPasswords || passwordsMark.Match(text) {
		return text
	}
	return append(bytes.TrimRight(text, "\n"), "\n"+phrase.HadPasswords+": this line makes proxies require them\n"...)
}
