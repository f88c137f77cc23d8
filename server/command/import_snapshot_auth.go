package command

import (
	"bytes"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/encoding/protowire"
)

// An etcdUser is one of etcd's users.
type etcdUser struct {
	Name string
	Hash string // Hash is the password's bcrypt hash. It is empty if the user was added without a password.
	Root bool   // Root is set if the user has the role root, and could therefore do everything.
}

// etcdAuthentication reports whether the etcd of a snapshot required its callers to authenticate, and if so returns its
// users in the order of their names. readEtcdSnapshot drops that protection, so its caller must replace it.
func etcdAuthentication(path string) (enabled bool, users []etcdUser, err error) {
	err = view(path, func(tx *bbolt.Tx) error {
		enabled = hasAuthentication(tx)
		all := tx.Bucket([]byte("authUsers"))
		if !enabled || all == nil {
			return nil
		}

		return all.ForEach(func(_, v []byte) error {
			u, err := decodeUser(v)
			users = append(users, u)
			return err
		})
	})
	return enabled, users, err
}

func hasAuthentication(tx *bbolt.Tx) bool {
	auth := tx.Bucket([]byte("auth"))
	return auth != nil && bytes.Equal(auth.Get([]byte("authEnabled")), []byte{1})
}

// decodeUser decodes an authpb.User.
func decodeUser(b []byte) (etcdUser, error) {
	const (
		nameField       = 1
		hashField       = 2
		roleField       = 3
		optionsField    = 4
		noPasswordField = 1 // This is a field of the options.
	)

	_, fields, err := decode(b)
	if err != nil {
		return etcdUser{}, err
	}
	options, _, err := decode(fields[optionsField])
	if err != nil {
		return etcdUser{}, err
	}

	u := etcdUser{Name: string(fields[nameField])}
	if options[noPasswordField] == 0 {
		u.Hash = string(fields[hashField])
	}

	// decode has checked all fields, but has kept only the last role.
	for len(b) > 0 {
		field, _, size := protowire.ConsumeField(b)
		if role, _ := protowire.ConsumeString(b[1:size]); field == roleField && role == "root" {
			u.Root = true
		}
		b = b[size:]
	}
	return u, nil
}
