//go:build linux

package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

func orgName(key int) string { return fmt.Sprint("org-", key) }

// planOrganisations lets two in three of the replicas that join a consortium do so as organisations, and leave as such.
func planOrganisations(s *step) {
	m := s.after
	whole := m.partners != nil && len(m.admins) == 1 // Any further administrators would count, but never approve.
	if whole && s.kind.growth > 0 && s.number%3 != 2 {
		key := 2000 + s.number
		m.partners = append(m.partners, key)
		m.orgs[key] = s.target
		m.approvals = max(m.approvals, quorumOf(1+len(m.partners)))
	}
	for key, i := range m.orgs {
		if s.kind.name == "restore" { // This restore closes the gaps between the indexes.
			i = slices.Index(s.before.indexes(), i)
			m.orgs[key] = i
		}
		if whole && s.kind.growth < 0 && i == s.target {
			delete(m.orgs, key)
			m.partners = slices.DeleteFunc(m.partners, func(k int) bool { return k == key })
			m.shutOut = key
			m.approvals = max(m.approvals-1, quorumOf(1+len(m.partners)))
		} else if !m.member(i).present() {
			m.orgs[key] = -1
		}
	}
}

// organisations returns the value of the setting of that name.
func (n *names) organisations(m *model) string {
	var entries []string
	for _, key := range slices.Sorted(maps.Keys(m.orgs)) {
		entries = append(entries, fmt.Sprintf("%s=%d,%s", orgName(key), m.orgs[key], n.keys[key]))
	}
	return strings.ReplaceAll(strings.Join(entries, " "), "=-1,", "=")
}

// addOrganisation describes the newcomer on its host, and then takes its administrator's key away from there.
func (r *run) addOrganisation(ctx context.Context, s *step) error {
	key := s.after.partners[len(s.after.partners)-1]
	host := s.after.members[s.target].host
	replica := r.onHost(host, "replica.pem")
	admin := r.onHost(host, "admin.pem")
	file := r.cluster.Path("description.txt")

	if err := os.Rename(r.targetKey(s), replica); err != nil {
		return err
	}
	out, err := r.pbftd(ctx, s.after, host, "describe", r.endpoint(host), "--name", orgName(key))
	if err != nil {
		return err
	}
	if err := os.WriteFile(file, []byte(out), 0o600); err != nil {
		return err
	}
	if err := os.Rename(replica, r.targetKey(s)); err != nil {
		return err
	}

	if err := r.clientKey(ctx, s.after, key, "admin", admin); err != nil {
		return err
	}
	if err := os.Remove(admin); err != nil {
		return err
	}
	return r.administer(ctx, s, "org", "add", file, "--reason", fmt.Sprint("step ", s.number))
}
