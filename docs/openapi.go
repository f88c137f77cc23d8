// Package docs is an implementation detail that embeds the OpenAPI description that replicas serve.
package docs

import _ "embed" // for the description

//go:embed api/pbft.swagger.json
var description []byte

// OpenAPI returns the description of the JSON API in OpenAPI 2 format, exactly as `make generate` has written it.
var OpenAPI = func() []byte { return description }
