package door

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/internal/cluster/keys"
)

// This file parses the files of authorities and of revocation lists. Each is used whole or refused, because a part that
// was skipped would go unnoticed until it mattered.

// parseAuthorities returns the certificates in the file of authorities.
func (c *Certificates) parseAuthorities(texts [][]byte) (all []*x509.Certificate, _ error) {
	values, err := valuesIn(texts[0])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.CAFile, err)
	}

	for i, der := range values {
		certificate, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, fmt.Errorf("%s must hold certificates, but item %d of %d is not a valid one: %w",
				c.CAFile, i+1, len(values), err)
		}
		all = append(all, certificate)
	}
	return all, nil
}

// parseLists returns the lists in the file of revocations.
func (c *Certificates) parseLists(texts [][]byte) (all []revocations, _ error) {
	values, err := valuesIn(texts[0])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.CRLFile, err)
	}

	for i, der := range values {
		list, err := parseList(der)
		if err != nil {
			return nil, fmt.Errorf("%s must hold only revocation lists, but item %d of %d is not a valid one: %w",
				c.CRLFile, i+1, len(values), err)
		}
		all = append(all, newRevocations(list))
	}
	return all, nil
}

// parseList is like x509.ParseRevocationList, but also takes a list of version 1, which "openssl ca" writes unless it
// numbers its lists. Such a list differs only in having no version.
func parseList(der []byte) (*x509.RevocationList, error) {
	var signed struct{ Content, Algorithm, Signature asn1.RawValue }
	_, err := asn1.Unmarshal(der, &signed)
	if err != nil || bytes.HasPrefix(signed.Content.Bytes, []byte{asn1.TagInteger}) {
		return x509.ParseRevocationList(der)
	}

	original := signed.Content.FullBytes
	signed.Content.FullBytes = nil
	signed.Content.Bytes = append([]byte{asn1.TagInteger, 1, 1}, signed.Content.Bytes...)
	versioned, _ := asn1.Marshal(signed) // Raw values can always be encoded.

	list, err := x509.ParseRevocationList(versioned)
	if err != nil {
		return nil, err
	}
	list.RawTBSRevocationList = original // The signature covers these bytes.
	return list, nil
}

// valuesIn returns the values in a file in DER or PEM, of which there must be at least one. It leaves out private keys,
// because one file may serve as the proxy's key and as its authority.
func valuesIn(file []byte) (all [][]byte, _ error) {
	if values, isWhole := splitDER(file); isWhole {
		return values, nil
	}

	blocks, err := keys.DecodePEM(file)
	if err != nil {
		return nil, err
	}
	for i, block := range blocks {
		if strings.HasSuffix(block.Type, "PRIVATE KEY") || block.Type == "EC PARAMETERS" {
			continue
		}
		values, isWhole := splitDER(block.Bytes)
		if !isWhole {
			return nil, fmt.Errorf("block %d of %d (%s) is damaged; fetch it again", i+1, len(blocks), block.Type)
		}
		all = append(all, values...)
	}

	if all == nil {
		return nil, errors.New("it holds no certificate or revocation list in PEM or DER")
	}
	return all, nil
}

// splitDER separates values that have been joined, perhaps with line breaks. It reports whether there is at least one,
// and nothing else. x509.ParseRevocationList would ignore all but the first.
func splitDER(joined []byte) (values [][]byte, isWhole bool) {
	for len(joined) > 0 {
		var value asn1.RawValue
		rest, err := asn1.Unmarshal(joined, &value)
		if err != nil || value.Class != asn1.ClassUniversal || value.Tag != asn1.TagSequence {
			return nil, false
		}
		values = append(values, value.FullBytes)
		joined = bytes.TrimLeft(rest, "\r\n")
	}
	return values, values != nil
}
