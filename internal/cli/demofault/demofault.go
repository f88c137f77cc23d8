// Package demofault passes the orders to lie from "pbftd demo" to its replicas.
//
// An order names a secret, and applies only to the cluster whose id is the hash of that secret. The demo derives its
// cluster's id that way, and never stores the secret. No secret is known for the id of any other cluster, so no order
// can apply to it, even if its configuration was copied from a demo.
package demofault

import (
	"crypto/sha256"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/pbft-go/pbft/crypto"
)

// These are the lies that can be ordered.
const (
	None    = "none"
	Replies = "replies" // Replies falsifies the results of requests and reads, whether signed or not.
	Split   = "split"   // Split makes a primary propose two versions of each batch.
	Hold    = "hold"    // Hold makes a primary wait for almost two seconds before it proposes a request.
)

type order struct {
	cluster crypto.ClusterID
	lie     string
}

var current atomic.Pointer[order]

// ClusterID returns the id of the cluster whose replicas obey the holder of a secret.
func ClusterID(secret string) crypto.ClusterID { return sha256.Sum256([]byte("pbftd demo " + secret)) }

// Order writes an order for Obey. It replaces the previous one.
func Order(w io.Writer, secret, lie string) error {
	_, err := fmt.Fprintln(w, secret, lie)
	return err
}

// Obey puts the orders from r into effect in this process, until r ends or holds something else.
func Obey(r io.Reader) {
	for {
		var secret, lie string
		if _, err := fmt.Fscanf(r, "%64s %64s\n", &secret, &lie); err != nil {
			return
		}
		current.Store(&order{cluster: ClusterID(secret), lie: lie})
	}
}

// Ordered reports whether this process's replica of a cluster should tell a lie.
func Ordered(cluster *crypto.ClusterID, lie string) bool {
	o := current.Load()
	return o != nil && o.cluster == *cluster && o.lie == lie
}
