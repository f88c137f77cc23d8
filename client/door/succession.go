package door

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const (
	// The key files are tried every hurriedInterval while callers are told to come back, and then every lateInterval.
	hurriedInterval = 200 * time.Millisecond
	lateInterval    = time.Second
)

// A Succession says where a proxy finds its next key. The proxy writes no file, so any number of them can share these.
type Succession struct {
	// File is the key file. The next key may be there, or in the file whose name has keys.Next appended.
	File string
	// Read reads a key file, without asking anybody for a passphrase.
	Read func(file string) (keys.Signer, error)
	// Options are those of the first client, with its key in Signer, and Config is the configuration that they come from.
	Options pbftclient.Options
	Config  *config.Config
}

func (s *Succession) files() []string { return []string{s.File, s.File + keys.Next} }

// hasOther reports whether either file holds another key than the given one.
func (s *Succession) hasOther(key keys.Signer) bool {
	return slices.ContainsFunc(s.files(), func(file string) bool {
		public, err := keys.ReadPublic(file)
		return err == nil && !public.Equal(keys.Public(key))
	})
}

// A keyFile is what the search knows about one file.
type keyFile struct {
	path     string
	key      keys.Signer      // key is the last one that was read. Reading it again could take a passphrase's hashing.
	wasUsed  crypto.PublicKey // wasUsed is the last key in the file that the proxy has had.
	reported string           // reported is the last thing that was logged about the file.
}

// search watches the key files until ctx ends, and tries them while the key is refused.
func (k *Keeper) search(ctx context.Context) {
	var files []*keyFile
	for _, path := range k.succession.files() {
		files = append(files, &keyFile{path: path})
	}

	for ctx.Err() == nil {
		// The files are read in advance too, so that the operator hears of a mistake before the cluster changes the key.
		refusal := k.refusal.Load()
		moved := slices.ContainsFunc(files, func(f *keyFile) bool {
			return k.holdsOtherKey(f) && refusal != nil && k.try(ctx, f)
		})
		if !moved && refusal != nil {
			k.noteLook()
		}

		pause := lateInterval
		if k.Changing() != nil {
			pause = hurriedInterval
		}
		select {
		case <-time.After(pause):
		case <-k.refused:
		case <-ctx.Done():
		}
	}
}

// noteLook records that the files have been tried in vain.
func (k *Keeper) noteLook() {
	k.mu.Lock()
	defer k.mu.Unlock()

	if r := k.refusal.Load(); r != nil && r.patience.IsZero() {
		k.refusal.Store(&keyRefusal{err: r.err, patience: time.Now()})
	}
}

// holdsOtherKey brings f up to date, and reports whether it has another key than the present one.
func (k *Keeper) holdsOtherKey(f *keyFile) bool {
	k.mu.Lock()
	present := keys.Public(k.key)
	k.mu.Unlock()

	public, err := keys.ReadPublic(f.path)
	if errors.Is(err, fs.ErrNotExist) || (err == nil && public.Equal(present)) {
		f.key = nil
		f.wasUsed = public
		f.reported = ""
		return false
	}
	if err == nil && f.key != nil && public.Equal(keys.Public(f.key)) {
		return true
	}

	if err == nil {
		f.key, err = k.succession.Read(f.path)
	}
	if err != nil {
		f.key = nil
		k.warnOnce(f, "cannot read a key file, so the proxy could not move to it", err)
		return false
	}

	if !public.Equal(f.wasUsed) {
		k.log.Info("found another key, which the proxy will try if the cluster refuses the present one",
			"file", f.path, "key", crypto.FormatPublicKey(public))
	}
	return true
}

func (k *Keeper) warnOnce(f *keyFile, message string, err error) {
	if f.reported != err.Error() {
		f.reported = err.Error()
		k.log.Warn(message, "file", f.path, "err", err)
	}
}

// try moves to the key in f if a quorum confirms it, and reports whether it has.
func (k *Keeper) try(ctx context.Context, f *keyFile) bool {
	client, err := k.connect(ctx, f.key)
	if err != nil {
		k.warnOnce(f, "cannot try the key in a file", err)
		return false
	}

	if err := k.confirm(ctx, client, f.key); err != nil {
		_ = client.Close() // This never fails.
		if ctx.Err() == nil {
			k.warnOnce(f, "the cluster does not confirm the key in a file for this proxy's name", err)
		}
		return false
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.key = f.key
	k.accepted = time.Now()
	k.replace(client)
	k.onMove(ctx, f.key)
	k.refusal.Store(nil)

	k.log.Info("this proxy has moved to its next key", "file", f.path, "key", crypto.FormatPublicKey(keys.Public(f.key)))
	k.doubted.Ring() // The new key may have other rights.
	return true
}

// confirm returns nil if a quorum says that a client's key was granted to the proxy's name. Under another name, a
// caller's retry would be a new write.
func (k *Keeper) confirm(ctx context.Context, client *pbftclient.Client, key keys.Signer) error {
	ctx, cancel := context.WithTimeout(ctx, keyTimeout)
	defer cancel()

	// That a key may ask about the name is not enough, because the history right allows that for any name.
	found, err := private.Of(client).Survey(ctx, k.name)
	if err != nil {
		return err
	}
	if found.ReadOnly {
		if version, _ := private.Of(client).Rules(); version < rules.RightsSince {
			return fmt.Errorf("the key may not submit as %q", k.name)
		}

		// Only the holder of a name may ask about the id under which it would revoke itself.
		own := request.RevocationID(request.Key(keys.Public(key)), request.NameOf(k.name))
		if _, err := private.Of(client).Survey(ctx, own); err != nil {
			return fmt.Errorf("the key was not granted to %q: %w", k.name, err)
		}
	}

	// Callers that are let in before the streams are open would be refused for a lost cluster.
	for client.Connected() <= client.Members()/2 {
		if !wait.Sleep(ctx, checkPause) {
			return errors.New("too few replicas have let the key connect")
		}
	}
	return nil
}

// connect returns a new client with the given key. It begins with the members that the present client knows, because
// those in the proxy's configuration may have left long ago.
func (k *Keeper) connect(ctx context.Context, key keys.Signer) (*pbftclient.Client, error) {
	_, view, done, err := private.Of(k.Client()).OpenView(ctx)
	if err != nil {
		return nil, err
	}
	defer done()

	o := k.succession.Options
	if current, err := view.Config(k.succession.Config); err == nil && view.Known.Epoch() > k.succession.Config.Epoch {
		members := pbftclient.FromConfig(current)
		o.ClusterID = members.ClusterID
		o.FormerIDs = members.FormerIDs
		o.Keys = members.Keys

		// The proxy may know a replica under an address of its own.
		o.Replicas = members.Replicas
		for i, addr := range view.Addrs[:min(len(view.Addrs), len(o.Replicas))] {
			if addr != "" && o.Replicas[i] != "" {
				o.Replicas[i] = addr
			}
		}
	}

	// The connections of the first client have proven its key, so they cannot be shared.
	private.Set(&o, privateapi.Shared{Reread: private.Of(&o).Reread})
	o.Signer = key
	return pbftclient.New(o)
}
