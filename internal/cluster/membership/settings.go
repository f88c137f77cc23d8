package membership

import (
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// readSettings decodes the settings of an epoch. It returns the replicas, and all values other than their addresses.
//
// Unlike the rules by which replicas execute a change, it accepts values that it does not know. A party can
// therefore follow a cluster whose rules are newer than its own program.
func readSettings(settings []byte) (replicas []Replica, agreed []config.Value, err error) {
	values, err := config.DecodeValues(settings)
	if err != nil {
		return nil, nil, err
	}

	named := make(map[string]string, len(values))
	for _, v := range values {
		if _, twice := named[v.Name]; twice {
			return nil, nil, fmt.Errorf("the settings have two values for %q", v.Name)
		}
		named[v.Name] = v.Value
	}

	n, err := strconv.Atoi(named["replicas"])
	if err != nil || n < 1 || n > config.MaxNodes {
		return nil, nil, fmt.Errorf("the number of replicas must be between 1 and %d, got %q",
			config.MaxNodes, named["replicas"])
	}

	take := func(i int, field string) string {
		name := fmt.Sprintf("nodes[%d].%s", i, field)
		defer delete(named, name)
		return named[name]
	}

	replicas = make([]Replica, n)
	keyed := slices.ContainsFunc(values, func(v config.Value) bool { return strings.HasSuffix(v.Name, "].key") })
	for i := range replicas {
		host := take(i, "host")
		port := take(i, "port")
		peerPort := take(i, "peer_port")
		replicas[i].Key = named[fmt.Sprintf("nodes[%d].key", i)]
		if host != "" && (replicas[i].Key != "" || !keyed) {
			replicas[i].Addr = net.JoinHostPort(host, port)
			replicas[i].PeerAddr = net.JoinHostPort(host, peerPort)
		}
	}

	for _, v := range values {
		if _, ok := named[v.Name]; ok {
			agreed = append(agreed, v)
		}
	}
	return replicas, agreed, nil
}

// settle returns the function with which package epochproof reads the settings of a cluster.
//
// That function sees whatever a stranger or a faulty replica sends, so it skips the costly validation of keys. A key
// in these settings counts only if it is already trusted, or if a quorum has validated and signed it.
func settle(id crypto.ClusterID) func([]byte) (message.Params, error) {
	development := sync.OnceValue(func() []crypto.PublicKey {
		keys, _ := publicKeys(id, slices.Repeat([]Replica{{Addr: "any"}}, config.MaxNodes)) // There is nothing to parse.
		return keys
	})
	return func(settings []byte) (message.Params, error) {
		replicas, agreed, err := readSettings(settings)
		if err != nil {
			return message.Params{}, err
		}
		keys := make([]crypto.PublicKey, len(replicas))
		for i, r := range replicas {
			switch der, err := base64.StdEncoding.DecodeString(r.Key); {
			case r == Replica{}:
			case r.Key == "":
				keys[i] = development()[i]
			case err != nil || len(der) < ed25519.PublicKeySize:
				return message.Params{}, fmt.Errorf("the key of replica %d is not a public key: %.80q", i, r.Key)
			default:
				keys[i] = der[len(der)-ed25519.PublicKeySize:]
			}
		}
		return message.Params{Cluster: id, N: len(keys), Keys: keys, ConfigDigest: config.DigestOf(id, agreed)}, nil
	}
}
