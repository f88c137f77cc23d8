//go:build !quick

package docs

import (
	"bytes"
	"encoding/json"
	"testing"
)

func TestOpenAPISaysWhatTheServiceDoes(t *testing.T) {
	var d struct {
		Info        struct{ Title, Version string }
		Paths       map[string]any
		Definitions map[string]struct {
			Properties map[string]struct {
				Type   string
				Format string
				Items  struct{ Type, Format string }
			}
		}
	}
	if err := json.Unmarshal(OpenAPI(), &d); err != nil {
		t.Fatal(err)
	}
	if id := d.Definitions["v1OrderRequest"].Properties["id"]; id.Type != "array" || id.Items.Type != "integer" ||
		id.Items.Format != "uint64" {
		t.Errorf("a request's id is described as %+v, want a list of JSON numbers", id)
	}
	if bytes.Contains(OpenAPI(), []byte(`"format": "uint64",
          "type": "string"`)) {
		t.Error("a 64-bit number is described as a string")
	}
	if code := d.Definitions["googleRpcStatus"].Properties["code"]; code.Type != "string" || code.Format != "" {
		t.Errorf("an error's code is described as %+v, want a string", code)
	}
	if d.Info.Title != "pbft" || d.Info.Version != "v1" {
		t.Errorf("title and version are %+v", d.Info)
	}
	for _, path := range []string{
		"/request", "/view_change_request", "/v1/submit", "/v1/status", "/v1/log", "/v1/dump", "/v1/clients/{client}",
		"/v1/clients/{client}/outcomes/{number}", "/healthz", "/readyz", "/metrics", "/openapi.json",
	} {
		if d.Paths[path] == nil {
			t.Errorf("%s is missing", path)
		}
	}
	if d.Paths["/reply"] != nil {
		t.Error("/reply is described, although clients serve it and replicas do not")
	}
}

func TestOpenAPIDeclaresAnOptionalToken(t *testing.T) {
	var d struct {
		SecurityDefinitions map[string]struct{ In, Name string }
		Security            []map[string]any
	}
	if err := json.Unmarshal(OpenAPI(), &d); err != nil {
		t.Fatal(err)
	}

	if token := d.SecurityDefinitions["token"]; token.In != "header" || token.Name != "Authorization" {
		t.Errorf("the token is described as %+v, want the header Authorization", token)
	}
	if len(d.Security) != 2 || d.Security[0]["token"] == nil || len(d.Security[1]) != 0 {
		t.Errorf("calls are said to need %v, want either the token or nothing", d.Security)
	}
}
