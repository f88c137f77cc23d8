package backup

import (
	"fmt"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/base/escape"
)

// Describe returns a one-line summary of what has been read.
func (r *Reader) Describe() string {
	h := r.Header
	history := r.History.describe()
	if h.Format < HistoryFormat {
		history = "; it has no history, which receipts and feeds need"
	}
	return fmt.Sprintf("the state after batch %d, %s, in %d bytes; %d replicas signed it%s",
		h.State.N, h.when(), r.size, len(h.Certificate.Votes), history)
}

// DescribeContents returns a phrase that gives the numbers of keys and clients read.
func (r *Reader) DescribeContents() string {
	return count(r.keys, "key", "keys") + " of the application and " + count(r.clients, "client id", "client ids")
}

// when returns a phrase that gives the time of the state's last batch.
func (h *Header) when() string {
	if h.State.LastTimeUS <= 0 {
		return "before any request"
	}
	return "of " + time.UnixMicro(h.State.LastTimeUS).UTC().Format(time.RFC3339)
}

// DescribeSettings lists the administrators, limits and versions in Latest, one per line. The text is escaped, because
// anyone can forge a backup of a cluster that has no keys.
func (h *Header) DescribeSettings() string {
	var b strings.Builder
	line := func(name, value string) { fmt.Fprintf(&b, "  %-19s %s\n", name, value) }
	for _, key := range h.Admins() {
		line("administrator", escape.Printable(key))
	}
	limits := Limits(h.Latest())
	for _, v := range limits {
		line(escape.Printable(v.Name), escape.Printable(v.Value))
	}
	for _, name := range []string{"rules_version", "app_version"} {
		if valueOf(limits, name) == "" {
			line(name, "0")
		}
	}
	return b.String()
}

// DescribeTrust explains why the state is trusted. file is the name of the trusted configuration.
func (r *Reader) DescribeTrust(file string) string {
	p := r.Proof
	switch {
	case !r.Header.keyed():
		return "nothing: the replicas had no keys, so anybody could have made this backup"
	case p.Followed > 0:
		return fmt.Sprintf("the keys in %s, which lead by %s to the keys of %s",
			file, count(uint64(p.Followed), "proof", "proofs"), replicas(p.Signers))
	}
	return fmt.Sprintf("the keys in %s, which lists %d of the %d signers", file, p.Known, len(p.Signers))
}

// Warnings returns the warnings to show to anyone who relies on the backup. They concern the keys that were trusted
// and anything that the backup lacks. file is the name of the trusted configuration.
func (r *Reader) Warnings(file string) []string {
	list := append(r.Proof.Warnings(file), r.Header.Warnings()...)
	for _, key := range r.Proof.Unlisted {
		list = append(list, fmt.Sprintf("the backup has the administrator %s, and %s does not. If that key was removed "+
			"after the backup, make sure that the restored cluster does not keep it (see docs/recovery.md#take-a-backup)",
			escape.Printable(key), file))
	}
	return list
}

// Warnings returns the weaknesses of the proof. file is the name of the trusted configuration.
func (p *Proof) Warnings(file string) []string {
	switch {
	case len(p.Retired) > 0:
		return []string{fmt.Sprintf("%s is older than the backup, so the proof trusts keys that have since been retired "+
			"(%s). Whoever has obtained enough retired keys can forge a backup that this file accepts, so rely on this one "+
			"only if you know where it has been kept. A new full backup, and its increments, will not need those keys",
			file, replicas(p.Retired))}
	case p.Partial:
		return []string{fmt.Sprintf("%s has other replicas or keys than the cluster had at the time of the backup. "+
			"The proof rests on the %d signers whose keys it has, which is enough unless all of them are faulty. "+
			"Changes that were made after the backup are not in it",
			file, p.Known)}
	}
	return nil
}

// Warnings describes anything that the backup is known to lack.
func (h *Header) Warnings() (list []string) {
	if h.Reached > h.State.N {
		list = append(list, fmt.Sprintf("the backup lacks at least %s that the cluster had already ordered "+
			"(up to batch %d), and any requests that were answered there. While a replica still has its data, "+
			"\"pbftd recover seal\" can recover the cluster without this loss: see docs/recovery.md",
			count(h.Reached-h.State.N, "batch", "batches"), h.Reached))
	}
	if h.Format < 2 && !h.State.NextConfigDigest.IsZero() {
		list = append(list, "a new epoch had been ordered but had not begun, and format 1 does not record it. "+
			"If it changed administrators or limits, the backup lacks that change: "+
			"check them, and repeat it with \"pbft member set\"")
	}
	return list
}

func count(n uint64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}

func replicas(indexes []int) string {
	if len(indexes) == 1 {
		return fmt.Sprintf("replica %d", indexes[0])
	}
	return "replicas " + strings.ReplaceAll(strings.Trim(fmt.Sprint(indexes), "[]"), " ", ", ")
}
