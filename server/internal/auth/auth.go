// Package auth tracks the access rights of clients as of the last batch that this replica executed, and verifies client
// signatures.
//
// The checks on rights serve to refuse a request early, before it takes up room in a batch. Execution makes the final
// decision, based on the same state on every replica, so a request that is admitted here by mistake does no harm.
// [Auth.Admits] describes the one exception.
package auth

import (
	"crypto/ed25519"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// key is a public key in a form that can be used as a map key.
type key = [ed25519.PublicKeySize]byte

// Auth decides which keys may use which client ids, and caches the signatures that it has verified.
//
// It holds a copy of the grants in the replicated state. The replica calls Change and Release as it executes batches,
// Replace when it has loaded or fetched a whole state, and SetAdministration when the administrators may have
// changed. The copy can lag behind the cluster, so Admits and Speaks also return the batch on which they based their
// decision.
//
// An Auth is safe for concurrent use. mu guards the rights, and the signature cache has its own lock. Neither lock is
// held while signatures are verified.
//
// A nil *Auth stands for a cluster whose clients have no keys, in which everyone has all rights. Only Full, Admits,
// Speaks, Grants, Verify and Signatures may be called on it.
type Auth struct {
	cluster  crypto.ClusterID
	adminIDs int // the number of client ids that the administrators share, unless they have separate quotas

	// mu guards the fields from admins to adminQuotas.
	mu     sync.RWMutex
	admins map[key]bool             // the administrators listed in the configuration
	grants map[string]request.Grant // the current and the revoked grants, by name
	names  map[key]string           // the name that each key holds; revoked grants have no entry
	ids    map[string]int           // the number of client ids that each name uses
	known  uint64                   // the last batch that is reflected in the maps

	version     uint64 // the version of the rules in force
	adminRules  request.AdminRules
	adminQuotas map[string]request.Quota // the administrators' separate quotas, if any, by request.AdminID

	verified verified
}

// New returns the Auth for a new cluster, in which only the administrators have rights. Together they may use
// adminIDs client ids.
func New(c crypto.ClusterID, admins []crypto.PublicKey, adminIDs int) *Auth {
	a := &Auth{
		cluster:  c,
		adminIDs: adminIDs,
		admins:   make(map[key]bool),
		grants:   make(map[string]request.Grant),
		names:    make(map[key]string),
		ids:      make(map[string]int),
	}
	for _, k := range admins {
		a.admins[key(k)] = true
	}
	return a
}

// Replace replaces all grants, and the number of client ids that each name uses, with those of the state after batch
// n. It takes ownership of ids.
func (a *Auth) Replace(n uint64, all []request.Grant, ids map[string]int) {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.ids = ids
	clear(a.grants)
	clear(a.names)
	a.take(n, all)
}

// SetAdmins replaces the administrators that are listed in the configuration.
func (a *Auth) SetAdmins(admins []key) {
	a.mu.Lock()
	defer a.mu.Unlock()

	clear(a.admins)
	for _, k := range admins {
		a.admins[k] = true
	}
}

// SetAdministration replaces the administrators, and the rules for their client ids.
func (a *Auth) SetAdministration(administration request.Administration) {
	a.SetAdmins(administration.Admins)

	a.mu.Lock()
	defer a.mu.Unlock()

	a.version = administration.InForce
	a.adminRules = administration.AdminRules
	a.adminQuotas = administration.Quotas
}

// Change applies the grants and revocations of batch n. newIDs lists a name once for each new client id that it used in
// that batch.
func (a *Auth) Change(n uint64, changes []request.Grant, newIDs []string) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, name := range newIDs {
		a.ids[name]++
	}
	a.take(n, changes)
}

// Release records that a batch has evicted one client id for each element of names.
func (a *Auth) Release(names []string) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, name := range names {
		a.ids[name]--
		if a.ids[name] <= 0 {
			delete(a.ids, name)
		}
	}
}

// Full returns the maximum number of client ids that the owner of id may have, and reports whether it has used them
// all. If so, it cannot start using a new one.
func (a *Auth) Full(id string) (most int, full bool) {
	if a == nil {
		return 0, false
	}

	used, most := a.quota(id)
	return most, used >= most
}

// SpareIDs returns how many more client ids the owner of id may start using.
func (a *Auth) SpareIDs(id string) int {
	used, most := a.quota(id)
	return max(most-used, 0)
}

// quota returns how many client ids the owner of id has, and how many it may have.
func (a *Auth) quota(id string) (used, most int) {
	a.mu.RLock()
	defer a.mu.RUnlock()

	name := request.NameOf(id)
	if name == request.AdminClient && id != name && a.adminRules.Separate() {
		quota := a.adminQuotas[request.OwnerOf(id)]
		return quota.Used, quota.Most
	}

	most = int(a.grants[name].IDs)
	if name == request.AdminClient {
		most = a.adminIDs
	}
	return a.ids[name], most
}

// take applies changed grants, and records that the maps reflect batch n. The caller must hold a.mu.
func (a *Auth) take(n uint64, changes []request.Grant) {
	a.known = n
	for _, g := range changes {
		// The name's previous key must lose it, whether the grant is revoked or passes to another key.
		delete(a.names, a.grants[g.Name].Key)
		a.grants[g.Name] = g
		if g.Rights != 0 {
			a.names[g.Key] = g.Name
		}
	}
}

// Rights returns the name that a key is granted to, and the key's rights. The name is empty for an administrator
// listed in the configuration, and for an unknown key.
func (a *Auth) Rights(k crypto.PublicKey) (name string, r request.Rights) {
	if len(k) != len(key{}) {
		return "", 0
	}

	a.mu.RLock()
	defer a.mu.RUnlock()

	if a.admins[key(k)] {
		return "", request.RightSubmit | request.RightRead | request.RightAdmin
	}
	name = a.names[key(k)]
	return name, a.grants[name].Rights
}

// Admits returns nil if the signer of a group may submit it. It does not verify the signature.
// known is the last batch that the decision reflects.
//
// Version 0 of the rules, which is frozen, executes whatever a holder of the admin right submits. Under that version,
// Admits is therefore the only check that restricts such a key to grants and revocations.
func (a *Auth) Admits(g *request.GroupView) (known uint64, err error) {
	known, err = a.Speaks(g.Signer(), string(g.Client))
	if a == nil || err != nil || string(request.NameOf(g.Client)) != request.AdminClient {
		return known, err
	}

	a.mu.RLock()
	defer a.mu.RUnlock()

	// An id under the name "admin" is also open to holders of the admin right, and to a key that is revoking itself.
	// Neither may do everything that a listed administrator may.
	_, _, revokesItself := g.SelfRevocation()
	switch signer := key(g.Signer()); {
	case !revokesItself && a.isRevocationID(signer, string(g.Client)):
		return known, fmt.Errorf("client %q may only revoke %q, with a single request", g.Client, a.names[signer])
	case !a.admins[signer] && !idempotency.HolderMaySend(g, a.version):
		return known, fmt.Errorf("the admin right allows %q to grant and revoke, and nothing else: "+
			"this request needs a key that is listed under admins", a.names[signer])
	// These rules have no proposals, so an administrator's vote on one is kept out of the batches.
	case a.adminRules.Version == 0 && g.HasVote():
		return known, errors.New("there are no proposals in this cluster, because its rules_version is 0")
	case a.version < rules.SpacesSince && request.HasSpace(g): // The same goes for spaces.
		return known, rules.NoSpacesYet.Err(a.version)
	// The same goes for the next four kinds of request.
	case a.version < rules.OrganisationsSince && request.NotesOrRejects(g):
		return known, rules.NamesTooEarly.Err()
	case a.version < rules.RightsSince && g.GrantsNarrowRights():
		return known, rules.NarrowRightsTooEarly.Err()
	case a.version < rules.OwnClientsSince && request.CitesRevision(*g):
		return known, rules.ErrNoRevisions
	case a.adminRules.Separate() && g.HasRescue():
		return known, errors.New("every administrator has its own client ids, so send the operation without a prefix")
	}
	return known, nil
}

// Speaks returns nil if the holder of a key may submit requests under a client id and
// receive its replies. known is the last batch that the decision reflects.
func (a *Auth) Speaks(k crypto.PublicKey, id string) (known uint64, err error) {
	return a.mayUse(k, id, request.RightSubmit)
}

// Listens returns nil if the holder of a key may open sessions under a client id, which it also needs for reading.
func (a *Auth) Listens(k crypto.PublicKey, id string) error {
	_, err := a.mayUse(k, id, request.RightSubmit|request.RightQuery)
	return err
}

// readersHint is for a client that may have been trying to read. A read that has to be ordered needs the same right as
// any other request.
func readersHint(granted request.Rights) string {
	if !request.Allows(granted, request.RightQuery) {
		return ""
	}
	return "; even a read needs that right if it asks for the time or a seed"
}

// mayUse returns nil if a client id belongs to a key. An id under a granted name also needs one of the given rights.
func (a *Auth) mayUse(k crypto.PublicKey, id string, needed request.Rights) (known uint64, err error) {
	if a == nil {
		return 0, nil
	}
	if len(k) != len(key{}) {
		return 0, errors.New("this cluster requires a client key: present one, or use \"pbft serve\" for callers that " +
			"have none")
	}

	name := request.NameOf(id)
	a.mu.RLock()
	defer a.mu.RUnlock()

	ownName, hasName := a.names[key(k)]
	grant, granted := a.grants[name]

	// Only the first two cases can allow the id. The others find the explanation that helps the caller most.
	switch {
	case name == request.AdminClient:
		return a.known, a.speaksAsAdmin(key(k), id)
	case hasName && ownName == name && request.Allows(grant.Rights, needed):
		return a.known, nil
	case hasName && ownName == name:
		return a.known, fmt.Errorf("%s: client %q may not submit requests: its rights are %s%s%s",
			request.Missing(needed), id, grant.Rights, readersHint(grant.Rights), a.remedy(name, needed))
	case hasName:
		return a.known, fmt.Errorf("client %q is not yours: your key may use only the client id %q, and ids that begin "+
			"with it followed by a slash", id, ownName)
	case grant.Rights != 0:
		return a.known, fmt.Errorf("client %q is registered with a key other than %s"+phrase.KeyChanged+", "+
			"use the new one, and sign any earlier request again with the same number and session",
			id, crypto.FormatPublicKey(k))
	case granted:
		return a.known, fmt.Errorf("client %q was revoked, so its key is not known here any more: "+
			"an administrator can grant the name to a new one (pbft grant NAME KEY --rights LIST)", id)
	case a.admins[key(k)]:
		// A key file keeps the name under which it was created, which need not be "admin".
		return a.known, fmt.Errorf("client %q is not known here, but your key is an administrator's: "+
			"use the client id %q (--client %[2]s)", id, request.AdminClient)
	}
	return a.known, fmt.Errorf("client %q is not known here: an administrator can admit it with: %s",
		id, grantCommand(name, k))
}

// isRevocationID reports whether a key may revoke itself under a client id. The caller must hold a.mu.
func (a *Auth) isRevocationID(k key, id string) bool {
	return a.version >= rules.RightsSince && a.names[k] != "" && id == request.RevocationID(k, a.names[k])
}

// speaksAsAdmin implements Speaks for a client id under the name "admin". The caller must hold a.mu.
func (a *Auth) speaksAsAdmin(k key, id string) error {
	switch {
	case a.isRevocationID(k, id): // A key needs no right to revoke itself. Admits checks that it does nothing else.
	case !a.admins[k] && a.names[k] == "":
		return fmt.Errorf("%s: the key %s has already been revoked or replaced, or was never granted; client %q is "+
			"reserved for administrators", request.Missing(request.RightAdmin), crypto.FormatPublicKey(k[:]), id)
	case !a.admins[k] && a.grants[a.names[k]].Rights&request.RightAdmin == 0:
		return fmt.Errorf("%s: client %q is reserved for administrators, and %s is not an administrator's key%s",
			request.Missing(request.RightAdmin), id, crypto.FormatPublicKey(k[:]), a.remedy(a.names[k], request.RightAdmin))
	case !a.adminRules.Allow(k, id):
		return fmt.Errorf("client %q is not yours: each administrator has its own client ids, and yours are %q and those "+
			"that begin with it followed by a slash", id, request.AdminID(k))
	}
	return nil
}

// Grants returns up to limit grants, including revoked ones, whose names sort after the given name. They are sorted
// by name.
func (a *Auth) Grants(after string, limit int) (list []request.Grant) {
	if a == nil {
		return nil
	}

	a.mu.RLock()
	defer a.mu.RUnlock()

	// The list holds the lowest names found so far, in order, so a page needs no copy of all the grants.
	for name, g := range a.grants {
		full := len(list) == limit
		if name <= after || (full && name > list[limit-1].Name) {
			continue
		}

		if full {
			list = list[:limit-1]
		}
		i, _ := slices.BinarySearchFunc(list, name, func(g request.Grant, name string) int {
			return strings.Compare(g.Name, name)
		})
		list = slices.Insert(list, i, g)
	}
	return list
}

// maxVerified is the maximum number of entries in each of the two generations of the signature cache. An entry takes
// 32 bytes. The cache pays off because a signature that arrives from a client or in a relay usually arrives again in
// a batch.
const maxVerified = 1 << 16

// verified is a cache of valid signatures. It has two generations: when the newer one is full, the older one is
// dropped as a whole.
type verified struct {
	mu          sync.Mutex // guards now and before
	now, before map[crypto.Digest]struct{}

	// These count the signatures that were verified, the cache hits, and the calls that found an invalid signature.
	valid, known, invalid atomic.Uint64
}

func (v *verified) has(d crypto.Digest) bool {
	v.mu.Lock()
	defer v.mu.Unlock()

	_, ok := v.now[d]
	if !ok {
		_, ok = v.before[d]
	}
	return ok
}

func (v *verified) add(digests []crypto.Digest) {
	v.mu.Lock()
	defer v.mu.Unlock()

	if len(v.now)+len(digests) > maxVerified || v.now == nil {
		v.before = v.now
		v.now = make(map[crypto.Digest]struct{})
	}

	for _, d := range digests {
		v.now[d] = struct{}{}
	}
}

// Verify returns nil if every group is validly signed by the key that it names, regardless of who owns that key.
// Valid signatures are cached.
func (a *Auth) Verify(groups []request.GroupView) error {
	if a == nil || len(groups) == 0 {
		return nil
	}

	fresh := make([]request.GroupView, 0, len(groups))
	digests := make([]crypto.Digest, 0, len(groups))
	for i := range groups {
		// The digest covers the signature but not the origin, which is unsigned and may change in transit.
		raw := groups[i].Raw
		digest := crypto.Digest(sha256.Sum256(raw[:len(raw)-2]))
		if a.verified.has(digest) {
			a.verified.known.Add(1)
			continue
		}
		fresh = append(fresh, groups[i])
		digests = append(digests, digest)
	}

	// The remaining signatures are verified together, so if one is invalid, none of them is cached.
	if err := request.VerifyGroups(a.cluster, fresh); err != nil {
		a.verified.invalid.Add(1)
		return err
	}

	a.verified.valid.Add(uint64(len(fresh)))
	if len(digests) > 0 {
		a.verified.add(digests)
	}
	return nil
}

// Signatures returns the number of signatures that Verify found valid, the number that it found in its cache, and the
// number of calls that failed because of an invalid signature.
func (a *Auth) Signatures() (valid, known, invalid uint64) {
	if a == nil {
		return 0, 0, 0
	}
	return a.verified.valid.Load(), a.verified.known.Load(), a.verified.invalid.Load()
}
