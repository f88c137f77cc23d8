// Package docs embeds the OpenAPI description that replicas serve. It is an implementation detail of the server.
package docs

import (
	_ "embed" // for the JSON files
	"encoding/json"
	"errors"
	"fmt"
	"sync"
)

// generated is the description that `make generate` creates from proto/.
//
//go:embed api/pbft.swagger.json
var generated []byte

// plain describes the HTTP paths that are not defined in proto/.
//
//go:embed plain.json
var plain []byte

// OpenAPI returns the description of the JSON API in OpenAPI 2 format. It corrects the generated description where the
// service behaves differently: 64-bit integers are JSON numbers, error codes are names, POST /reply is served only by
// clients, and there are additional paths for health checks and metrics.
var OpenAPI = sync.OnceValue(func() []byte {
	b, err := correct(generated)
	if err != nil {
		panic(fmt.Sprintf("docs: the generated OpenAPI document is broken: %v; run make generate", err))
	}
	return b
})

func correct(document []byte) ([]byte, error) {
	var d map[string]any
	if err := json.Unmarshal(document, &d); err != nil {
		return nil, err
	}
	paths, errorFields := at(d, "paths"), at(d, "definitions", "googleRpcStatus", "properties")
	if paths == nil || errorFields == nil {
		return nil, errors.New("it has no paths, or no schema for errors")
	}
	errorFields["code"] = map[string]any{"type": "string", "description": "Name of a gRPC code, such as INVALID_ARGUMENT."}
	delete(paths, "/reply")
	if err := json.Unmarshal(plain, &paths); err != nil { // This adds to the existing paths.
		return nil, err
	}
	numbers(d)
	return json.MarshalIndent(d, "", "  ")
}

// at returns the nested object that the keys lead to, or nil if there is none.
func at(d map[string]any, keys ...string) map[string]any {
	for _, key := range keys {
		d, _ = d[key].(map[string]any)
	}
	return d
}

// numbers changes the schema type of every 64-bit integer in v from string to integer.
func numbers(v any) {
	switch v := v.(type) {
	case map[string]any:
		if f := v["format"]; v["type"] == "string" && (f == "uint64" || f == "int64") {
			v["type"] = "integer"
		}
		for _, child := range v {
			numbers(child)
		}
	case []any:
		for _, child := range v {
			numbers(child)
		}
	}
}
