//go:build linux

package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"net/http"
)

// A jsonClient posts JSON to one server, with HTTP/1.1 and a connection for each call in flight. Both systems get the
// same kind of client, so that its cost favours neither.
type jsonClient struct {
	url    string
	client *http.Client
}

// dialJSON returns a client of the server at url, which has a scheme and no path.
func (l *load) dialJSON(url string, secure *tls.Config) *jsonClient {
	transport := &http.Transport{TLSClientConfig: secure, DisableKeepAlives: l.Reconnects}
	transport.MaxIdleConnsPerHost = math.MaxInt
	return &jsonClient{url: url, client: &http.Client{Transport: transport}}
}

// post sends body to a path, and decodes the response into answer. The header may be nil.
func (c *jsonClient) post(ctx context.Context, path string, header http.Header, body, answer any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return err
	}
	post, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+path, bytes.NewReader(text))
	if err != nil {
		return err
	}
	maps.Copy(post.Header, header)
	post.Header.Set("Content-Type", "application/json")

	response, err := c.client.Do(post)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	// The connection is used again only if the response has been read to its end.
	text, err = io.ReadAll(response.Body)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %.200s", response.Status, text)
	}
	return json.Unmarshal(text, answer)
}
