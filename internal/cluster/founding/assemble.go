package founding

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// minFounders is the size of the smallest cluster that tolerates a fault.
const minFounders = 4

// guardedSince is the version of the rules whose release began to give new clusters an id from Guard.
const guardedSince = 8

// fixed lists the configuration keys that are derived from the descriptions, and therefore cannot be set.
var fixed = []string{"nodes", "admins", "client_auth", "epoch", "sealed", rules.OrganisationsName}

// A Cluster holds the public files of a new cluster.
type Cluster struct {
	Config       *config.Config
	Founders     []*Description // Founders holds the descriptions, by the index of their replicas.
	File         []byte         // File is the text of pbft.yaml.
	Certificates []byte         // Certificates is the text of cluster.crt.
}

// Assemble returns the cluster that the founders' descriptions define. settings holds additional configuration
// keys and their values. The result does not depend on the order of the descriptions.
func Assemble(all []*Description, settings map[string]string) (*Cluster, error) {
	if err := checkDistinct(all); err != nil {
		return nil, err
	}
	if len(all) < minFounders || len(all) > config.MaxNodes {
		return nil, fmt.Errorf("a cluster needs between %d and %d descriptions, including your own, got %d",
			minFounders, config.MaxNodes, len(all))
	}

	all = slices.SortedFunc(slices.Values(all), func(a, b *Description) int {
		return cmp.Or(cmp.Compare(a.Node.Host, b.Node.Host), cmp.Compare(a.Node.Port, b.Node.Port))
	})

	c := &Cluster{Founders: all}
	owners := rules.Owners{}
	for i, d := range all {
		if d.Name != "" {
			owners[strconv.Itoa(i)] = d.Name
			owners[d.Admin] = d.Name
		}
		c.Certificates = append(c.Certificates, d.Certificates.PEM()...)
	}

	// The descriptions of an existing cluster must yield the file that the release with its rules made from them.
	version, err := strconv.Atoi(settings[rules.RulesVersionName])
	if err != nil {
		version = rules.Latest
	}
	id, origins := idOf(all)
	if version >= guardedSince {
		id = Guard(id)
	}

	values := map[string]string{
		"cluster_id":           fmt.Sprintf("%x", id[:]),
		rules.RulesVersionName: fmt.Sprint(rules.Latest),
		rules.AdminQuorumName:  strconv.Itoa(protocol.Quorum(len(all))),
	}
	if len(owners) > 0 {
		values[rules.OrganisationsName] = owners.String()
	}

	for _, name := range fixed {
		if _, ok := settings[name]; ok {
			return nil, fmt.Errorf("%s cannot be set, because it follows from the descriptions", name)
		}
	}
	if _, ok := settings["cluster_id"]; ok && anyNonce(all) {
		return nil, errors.New("cluster_id cannot be set, because only an id that follows from the descriptions is " +
			"certain to be new")
	}

	if version >= 3 {
		values["reply_policy"] = config.ReplyListed
	}
	maps.Copy(values, settings)

	if err := c.write(values, origins); err != nil {
		return nil, err
	}

	// The default for the spaces depends on other settings, so those have to be read first. If there are no spaces, the
	// key is left out, so that the file also suits a release that does not know it.
	if values[rules.OwnSpacesName], err = ownSpacesOf(c.Config, all); err != nil {
		return nil, err
	}
	if values[rules.OwnSpacesName] == "" {
		delete(values, rules.OwnSpacesName)
	}
	return c, c.write(values, origins)
}

// write sets the file and its configuration. origins holds the comments from idOf.
func (c *Cluster) write(values map[string]string, origins []byte) (err error) {
	c.File = fileOf(c.Founders, values, origins)
	c.Config, err = config.Parse("the new configuration", c.File)
	return err
}

// checkDistinct returns an error if two descriptions share a name, a key or an address.
func checkDistinct(all []*Description) error {
	owners := map[string]*Description{}
	for _, d := range all {
		claims := []string{
			"key " + d.Node.Key, "key " + d.Admin, "address " + d.Node.Addr(), "address " + d.Node.PeerAddr(),
		}
		if d.Name != "" {
			claims = append(claims, "name "+d.Name)
		}
		for _, claim := range claims {
			switch other := owners[claim]; {
			case other == nil:
				owners[claim] = d
			case bytes.Equal(other.fields(), d.fields()):
				return fmt.Errorf("%s and %s are the same description (for %s): pass each description only once",
					other.Source, d.Source, d.Node.Addr())
			default:
				return fmt.Errorf("%s and %s both have the %s: each organisation needs its own, "+
					"so leave out the description that is outdated, or ask for a new one",
					other.Source, d.Source, claim)
			}
		}
	}
	return nil
}

// plainScalar matches text that needs no quotes in YAML.
var plainScalar = regexp.MustCompile(`^[\w./%]+([ -][\w./]+)*$`)

func scalar(text string) string {
	if plainScalar.MatchString(text) {
		return text
	}
	return strconv.Quote(text)
}

// fileOf returns the text of pbft.yaml. origins holds the comments from idOf.
func fileOf(all []*Description, values map[string]string, origins []byte) []byte {
	var b bytes.Buffer
	b.WriteString("# All replicas and clients use this file. It contains no secrets.\n")
	b.WriteString("# Before the first start, compare what \"pbftd fingerprint\" prints with the other organisations.\n")
	b.Write(origins)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		fmt.Fprintf(&b, "%s: %s\n", scalar(name), scalar(values[name]))
	}
	b.WriteString("nodes:\n")
	for _, d := range all {
		fmt.Fprintf(&b, "  - {host: %q, port: %d, peer_port: %d, key: %s}\n",
			d.Node.Host, d.Node.Port, d.Node.PeerPort, d.Node.Key)
	}
	fmt.Fprintf(&b, "client_auth: %s\nadmins:\n", config.Signature)
	for _, d := range all {
		fmt.Fprintf(&b, "  - %s\n", d.Admin)
	}
	return b.Bytes()
}
