package keys

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"time"
)

// lookEvery is the minimum interval between reads of the files. They are read only when Get is called.
const lookEvery = time.Second

// Renewed is a certificate whose files another program renews, such as a certificate for browsers. It is safe for
// concurrent use.
type Renewed struct {
	files  [2]string // files holds the paths of the certificate and its key.
	failed func(error)

	mu      sync.Mutex
	current *tls.Certificate
	looked  time.Time
	busy    bool // busy is set while the files are being read, which may block on the disk.
}

// NewRenewed loads a certificate and its key from PEM files. If a later version of the files is invalid, failed is
// called and the last valid version stays in use.
func NewRenewed(certificate, key string, failed func(error)) (*Renewed, error) {
	r := &Renewed{files: [2]string{certificate, key}, failed: failed, looked: time.Now()}
	var err error
	r.current, err = r.read()
	return r, err
}

func (r *Renewed) read() (*tls.Certificate, error) {
	chain, err := readPEM(r.files[0])
	if err != nil {
		return nil, fmt.Errorf("certificate: %w", err)
	}
	key, err := readPEM(r.files[1])
	if err != nil {
		return nil, fmt.Errorf("key of the certificate: %w", err)
	}
	c, err := tls.X509KeyPair(chain, key)
	if err == nil && c.Leaf == nil { // A GODEBUG setting can stop X509KeyPair from filling in Leaf.
		c.Leaf, err = x509.ParseCertificate(c.Certificate[0])
	}
	if err != nil {
		return nil, fmt.Errorf("certificate %s with key %s: %w", r.files[0], r.files[1], err)
	}
	return &c, nil
}

// Get returns the current certificate. When it is time to reread the files, one caller does so, and the others get the
// previous certificate without waiting.
func (r *Renewed) Get() *tls.Certificate {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.busy || time.Since(r.looked) < lookEvery {
		return r.current
	}
	r.busy = true
	r.mu.Unlock()
	c, err := r.read()
	r.mu.Lock()
	r.busy = false
	r.looked = time.Now()
	if err != nil {
		r.failed(err)
	} else {
		r.current = c
	}
	return r.current
}
