package main

import (
	_ "embed" // for the additions
	"encoding/json"
	"fmt"
	"slices"
)

// additions is a JSON merge patch (RFC 7386) with what the proto files cannot say: the routes that have no gRPC
// method, the token, and the form of errors. It also removes POST /reply, which only clients serve.
//
//go:embed additions.json
var additions []byte

type object = map[string]any

// correct turns the generated description into one of the real service.
func correct(generated string) (string, error) {
	var document, patch object
	if err := json.Unmarshal([]byte(generated), &document); err != nil {
		return "", err
	}
	if err := json.Unmarshal(additions, &patch); err != nil {
		return "", fmt.Errorf("additions.json: %w", err)
	}

	merge(document, patch)
	useNumbers(document)
	dropUnusedTags(document)

	out, err := json.MarshalIndent(document, "", "  ")
	return string(out) + "\n", err
}

// merge applies a merge patch, in which null deletes a key.
func merge(target, patch object) {
	for key, value := range patch {
		inner, isObject := value.(object)
		existing, wasObject := target[key].(object)
		switch {
		case value == nil:
			delete(target, key)
		case isObject && wasObject:
			merge(existing, inner)
		default:
			target[key] = value
		}
	}
}

// useNumbers describes 64-bit integers as numbers. The generator expects protojson, which writes them as strings.
func useNumbers(document object) {
	walk(document, func(schema object) {
		if format := schema["format"]; schema["type"] == "string" && (format == "uint64" || format == "int64") {
			schema["type"] = "integer"
		}
	})
}

// dropUnusedTags removes the headings of the services that have no JSON route.
func dropUnusedTags(document object) {
	var used []any
	walk(document["paths"], func(operation object) {
		tags, _ := operation["tags"].([]any)
		used = append(used, tags...)
	})

	var kept []object
	walk(document["tags"], func(tag object) {
		if slices.Contains(used, tag["name"]) {
			kept = append(kept, tag)
		}
	})
	document["tags"] = kept
}

// walk visits every object in a JSON value.
func walk(value any, visit func(object)) {
	switch value := value.(type) {
	case object:
		visit(value)
		for _, child := range value {
			walk(child, visit)
		}
	case []any:
		for _, child := range value {
			walk(child, visit)
		}
	}
}
