package request

import (
	"fmt"
	"hash/crc32"
	"regexp"
	"strings"
)

// A server chooses an automatic client id for a caller that names none. Such an id is a number below 2^53, because
// POST /request has no other ids. It consists of eight fixed digits that a caller is unlikely to pick, six that stand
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

// isFromProxy reports whether a client id has the form of those that proxies choose, as their callers see them.
func isFromProxy(client string) bool {
	return IsAutomatic(client) && client[len(automaticPrefix)] != '0'
}

// IsChosenBy reports whether a client id is one of those that the proxies with a name give to their callers.
func IsChosenBy(proxy, client string) bool {
	return IsAutomatic(client) && strings.HasPrefix(client, ProxyStem(proxy))
}

// InCluster returns the id under which the cluster knows the client id of a proxy's caller. The bare stem stands for
// the id that all proxies with that name share.
func InCluster(proxy, client string) string {
	if client == ProxyStem(proxy) {
		return proxy
	}
	return proxy + "/" + client
}

// CheckInCluster returns an error if a client id comes from a proxy, but is not in the form that the cluster knows. It
// would then belong to no request, and an executed write would be reported as not executed.
func CheckInCluster(client string) error {
	name, rest, _ := strings.Cut(client, "/")
	switch {
	case isFromProxy(client) && len(client) == len(ProxyStem("")):
		return fmt.Errorf("%s was chosen by a proxy, and stands for that proxy's name in the cluster: "+
			"use the name as the client id, or ask the proxy", client)
	case isFromProxy(client):
		return fmt.Errorf("%s was chosen by a proxy, whose name is part of the id in the cluster: "+
			"write NAME/%[1]s, or ask the proxy", client)
	case isFromProxy(rest) && rest == ProxyStem(name):
		return fmt.Errorf("%s stands for the name of the proxy that chose it: use the client id %q", rest, name)
	}
	return nil
}

// OtherForm returns the error for a question about a request that was not found under the client id asked, although
// the number has been used under other, which is that id with or without a proxy's name. Both are valid ids, so an
// answer about the other request could be taken for one about a different client.
func OtherForm(asked, other string, number uint64) error {
	return fmt.Errorf("%q seems to be in the wrong form: to ask here about request %d, use %q", asked, number, other)
}
