package main

import (
	"bytes"
	"encoding/pem"
	"path/filepath"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// rootsFile holds the root certificates for the container image, which has no operating system to supply them.
const rootsFile = "ca-certificates.crt"

// rootsNotice states the terms of rootsFile.
const rootsNotice = `
======== ` + rootsFile + ` ========

The container image contains the root certificates of Mozilla's Network Security Services, from the module
golang.org/x/crypto/x509roots/fallback. They are subject to the Mozilla Public License 2.0
(https://mozilla.org/MPL/2.0/).
`

// writeRoots writes the root certificates to dir. They come from a pinned module instead of this machine, so that the
// release stays reproducible.
func writeRoots(dir string) error {
	var all bytes.Buffer
	for root := range bundle.Roots() {
		if root.Constraint != nil { // A file cannot express that a root is trusted only in part.
			continue
		}
		all.Write(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate}))
	}
	return writeFile(filepath.Join(dir, rootsFile), all.Bytes())
}
