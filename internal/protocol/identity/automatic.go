package identity

import (
	"fmt"
	"hash/crc32"
	"regexp"
)

// A server chooses an automatic client id for a caller that names none. Such an id is a number below 2^53, because the
// original API has no other ids. It consists of eight fixed digits that a caller is unlikely to pick, six that stand
// for the server, and up to two that count the server's ids. The first fourteen digits are its stem.
const automaticPrefix = "72380000"

// MaxAutomaticIDs is the number of ids that can be made by appending a number to a stem.
const MaxAutomaticIDs = 100

var automaticID = regexp.MustCompile(`^` + automaticPrefix + `[0-9]{6,8}$`)

// IsAutomatic reports whether a client id has the form of those that servers choose.
func IsAutomatic(client string) bool { return automaticID.MatchString(client) }

// ReplicaStem returns the stem of a replica's automatic ids.
func ReplicaStem(index int) string { return fmt.Sprintf("%s%06d", automaticPrefix, index) }

// ProxyStem returns the stem of the automatic ids of all proxies with the given name. It lets a proxy with another name
// refuse a retry, which would be a new request there.
func ProxyStem(name string) string {
	return fmt.Sprint(automaticPrefix, 100_000+crc32.ChecksumIEEE([]byte(name))%900_000)
}

// IsFromProxy reports whether a client id has the form of those that proxies choose, as their callers see them.
func IsFromProxy(client string) bool {
	return IsAutomatic(client) && client[len(automaticPrefix)] != '0'
}
