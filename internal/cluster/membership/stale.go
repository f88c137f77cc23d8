package membership

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// A running party follows every change, but forgets them when it is restarted. Its file may therefore work for months
// and then fail, because a seal has ended the chain of proofs in the meantime. This file finds that out in advance.

// StaleFileWarning is the message with which a party logs an error of CheckFile.
const StaleFileWarning = "the configuration file is out of date, and may not work after a restart; get a fresh copy " +
	"of pbft.yaml from an operator whom you trust, but keep the founding file, which audits need"

// CheckFile returns an error if file, which is what a party would trust after a restart, lists a retired key, or leads
// to too few replicas. c is what it knows now, and reached returns the address at which it is connected to a replica,
// or "".
func CheckFile(c, file *Cluster, reached func(i int) string) error {
	if !file.unnamed && file.anchor.Cluster != c.anchor.Cluster {
		return errors.New("it belongs to another cluster")
	}

	var retired, moved quorum.Set
	for _, i := range file.anchor.Voters {
		switch listed := file.file[i]; {
		case listed.Key == "", i >= len(c.anchor.Keys): // The file may know of a new replica before this party does.
		case !file.anchor.Keys[i].Equal(c.anchor.Keys[i]):
			retired = retired.With(i)
		case c.hasLeft(i, listed.Addr, reached(i)):
			moved = moved.With(i)
		}
	}

	switch {
	case retired.Len() == 1:
		return fmt.Errorf("it lists the retired key of %s", quorum.Names(retired))
	case retired != 0:
		return fmt.Errorf("it lists the retired keys of %s", quorum.Names(retired))
	case len(file.anchor.Voters)-moved.Len() < file.anchor.Quorum:
		return fmt.Errorf("it has old addresses for %s", quorum.Names(moved))
	}
	return nil
}

// hasLeft reports whether replica i is no longer at addr. An address that the cluster never had may be a tunnel, so it
// counts only if the party has had to use another.
func (c *Cluster) hasLeft(i int, addr, reached string) bool {
	switch {
	case addr == c.current[i].Addr:
		return false
	case reached != "":
		return reached != withoutZone(addr)
	}
	return i < len(c.recorded) && slices.ContainsFunc(c.recorded[i], func(r Replica) bool { return r.Addr == addr })
}
