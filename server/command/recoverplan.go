package command

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A plan is what the hosts must agree on in a recovery, apart from the state. It has no local settings.
type plan struct {
	Cluster, Of crypto.ClusterID // Of is the cluster from which the state comes.
	Epoch       uint64
	// Settings encodes the agreed values, and those addresses that the cluster has recorded or the operators have set.
	Settings string
	rollbackPlan
}

// restores reports whether the plan is for a restore, as opposed to a seal.
func (p plan) restores() bool { return p.Of != p.Cluster }

// apply returns the configuration that a host has under the plan.
func (p plan) apply(own *config.Config) (*config.Config, error) {
	c := *own
	c.ClusterID = p.Cluster
	c.Epoch = p.Epoch
	c.Sealed = nil
	c.Joining = nil
	if p.restores() {
		for _, id := range []crypto.ClusterID{p.Of, own.ClusterID} {
			if id != p.Cluster && !slices.Contains(c.FormerIDs, id) {
				c.FormerIDs = append([]crypto.ClusterID{id}, c.FormerIDs...)
			}
		}
	}
	return founding.Combine(&c, []byte(p.Settings))
}

// edits holds the changes that the operators ask for, in the order of the command line.
type edits struct {
	list  []config.Value // list holds the names and the arguments of the flags.
	words string         // words repeats them for a shell.
	moved []int          // moved lists the replicas whose addresses they set.
	keyed []int          // keyed lists those whose keys they set.
}

func (e *edits) define(fs *pflag.FlagSet) {
	flags := map[string]string{
		"set":         "change an agreed value, given as `KEY=VALUE`",
		"admin-key":   "replace an administrator's public key, given as `OLD,NEW`",
		"replica-key": "set a replica's public key, given as `INDEX=KEY`",
		"address":     "move or add a replica, given as `INDEX=HOST:PORT[,PEERPORT]`",
		"remove":      "remove a whole organisation, a replica or an administrator, given as `NAME|INDEX|KEY`",
	}
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		fs.Func(name, flags[name]+"; may be repeated", func(arg string) error {
			e.list = append(e.list, config.Value{Name: name, Value: arg})
			e.words += " --" + name + " " + escape.ShellWord(arg)
			return nil
		})
	}
}

// derive completes a plan from a cluster's latest settings and the edits, and returns this host's configuration for it.
func (e *edits) derive(p *plan, own *config.Config, epoch uint64, settings []byte) (*config.Config, error) {
	p.Epoch = epoch
	p.Settings = string(settings)
	next, err := p.apply(own)
	if err != nil {
		return nil, err
	}
	next = founding.Final(next)
	before := *next
	for _, v := range e.list {
		if err := e.edit(next, v.Name, v.Value); err != nil {
			return nil, cli.Misused(fmt.Errorf("--%s: %w", v.Name, err))
		}
	}
	if err := chooseQuorum(&before, next, slices.ContainsFunc(e.list, setsQuorum)); err != nil {
		return nil, err
	}
	for p.restores() && len(next.Nodes) > 1 && next.Nodes[len(next.Nodes)-1].Removed {
		next.Nodes = next.Nodes[:len(next.Nodes)-1] // A new cluster need not reserve these indexes.
	}
	values := next.Shared()
	recorded := rules.ValuesOf(settings)
	for i, n := range next.Nodes {
		node := fmt.Sprintf("nodes[%d].", i)
		if n.Removed || recorded[node+"host"] != "" || slices.Contains(e.moved, i) {
			continue
		}
		if i >= len(own.Nodes) || own.Nodes[i].Removed {
			return nil, cli.Misused(fmt.Errorf("replica %d has no address in %s: add --address", i, own.File))
		}
		values = slices.DeleteFunc(values, func(v config.Value) bool {
			return strings.HasPrefix(v.Name, node) && v.Name != node+"key"
		})
	}
	p.Settings = string(config.EncodeValues(values))
	if next, err = p.apply(own); err != nil {
		return nil, cli.BadConfig(err)
	}
	_, err = textOf("the next configuration", next)
	return next, err
}

// edit applies one flag to a configuration.
func (e *edits) edit(c *config.Config, flag, arg string) error {
	name, value, _ := strings.Cut(arg, "=")
	switch flag {
	case "set":
		return setAgreed(c, name, value)
	case "admin-key":
		var pair config.Config
		if err := pair.SetAgreed("admins", arg); err != nil {
			return err
		}
		if len(pair.Admins) != 2 || !slices.Contains(c.Admins, pair.Admins[0]) {
			return fmt.Errorf("write OLD,NEW, where OLD is one of %v", c.Admins)
		}
		return c.SetAgreed("admins", strings.ReplaceAll(strings.Join(c.Admins, ","), pair.Admins[0], pair.Admins[1]))
	}

	if key, err := crypto.ParsePublicKey(arg); err == nil && flag == "remove" {
		return removeAdmin(c, crypto.FormatPublicKey(key))
	}

	i, err := strconv.Atoi(name)
	if err != nil && flag == "remove" {
		return removeOrganisation(c, arg)
	}
	if err == nil && i == len(c.Nodes) && flag != "remove" {
		c.Nodes = append(c.Nodes, config.Node{})
	}
	if err != nil || i < 0 || i >= len(c.Nodes) {
		return fmt.Errorf("the value must begin with a replica's index, from 0 to %d", len(c.Nodes)-1)
	}

	n := &c.Nodes[i]
	switch flag {
	case "remove":
		*n = config.Node{Removed: true}
	case "replica-key":
		key, err := crypto.ParsePublicKey(value)
		if err != nil {
			return fmt.Errorf("the key of replica %d is %w", i, err)
		}
		n.Key = crypto.FormatPublicKey(key)
		n.Removed = false
		e.keyed = append(e.keyed, i)
	default:
		addr, peer, _ := strings.Cut(value, ",")
		nodes, err := nodesOf([]string{addr})
		if err == nil && peer != "" {
			nodes[0].PeerPort, err = strconv.Atoi(peer)
		}
		if err != nil {
			return fmt.Errorf("write INDEX=HOST:PORT or INDEX=HOST:PORT,PEERPORT, got %q", arg)
		}

		to, err := founding.CheckAddress(nodes[0])
		to.Key = n.Key
		*n = to
		e.moved = append(e.moved, i)
		return err
	}
	return nil
}

// removeAdmin removes one administrator, and leaves the rest of its organisation.
func removeAdmin(c *config.Config, key string) error {
	admins := rules.Without(c.Admins, []string{key})
	if len(admins) == len(c.Admins) || len(admins) == 0 {
		return fmt.Errorf("%s must be one of the administrators %v, but not the last one", key, c.Admins)
	}
	c.AdminQuorum = min(c.AdminQuorum, founding.FitQuorum(c, admins))
	c.Admins = admins
	c.Organisations = founding.Owners(c).String()
	return nil
}

// removeOrganisation removes an organisation's replicas and administrators, which also revokes its clients.
func removeOrganisation(c *config.Config, name string) error {
	owners := founding.Owners(c)
	if names := owners.Names(); !owners.Has(name) || len(names) == 1 {
		return fmt.Errorf("%q must be a replica's index or one of the organisations %q, but not the last one", name, names)
	}
	for i := range c.Nodes {
		if owners[strconv.Itoa(i)] == name {
			c.Nodes[i] = config.Node{Removed: true}
		}
	}
	admins := rules.Without(c.Admins, owners.Members(name))
	c.AdminQuorum = founding.FitQuorum(c, admins)
	c.Admins = admins
	c.Organisations = founding.Owners(c).String() // A replica that takes a freed index must not inherit the name.
	return nil
}
