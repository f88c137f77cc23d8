package keys

import (
	"crypto/tls"
	"fmt"

	"github.com/pbft-go/pbft/crypto"
)

// ServerName is the name by which programs request a replica's own certificate, instead
// of one that an operator configured for browsers.
const ServerName = "pbft"

// Config returns TLS settings that accept the other end if check accepts its key. Names, dates and chains are ignored.
// Session tickets are disabled, because a resumed session would not notice that a key has been removed. Dynamic record
// sizing is disabled too: each record costs a system call, and half a message is of no use to its reader.
func Config(check func(crypto.PublicKey) error) *tls.Config {
	return &tls.Config{
		MinVersion:                  tls.VersionTLS13,
		ServerName:                  ServerName,
		InsecureSkipVerify:          true, // check replaces the usual verification
		SessionTicketsDisabled:      true,
		DynamicRecordSizingDisabled: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			key, err := KeyOf(s.PeerCertificates)
			if err != nil {
				return err
			}
			return check(key)
		},
	}
}

// Pinned returns TLS settings that accept only the holder of key.
func Pinned(key crypto.PublicKey) *tls.Config {
	return Config(func(shown crypto.PublicKey) error {
		if !shown.Equal(key) {
			return fmt.Errorf("it presented the key %s, but the configuration names %s: "+
				"the file is from before a change of key or a seal, or the address leads to another host",
				crypto.FormatPublicKey(shown), crypto.FormatPublicKey(key))
		}
		return nil
	})
}
