package gateway

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/docs"
)

func TestTheRoutesOfTheIndexWorkAsShown(t *testing.T) {
	p := start(t)
	var page struct {
		Routes []struct {
			Route   string
			Example json.RawMessage
		}
	}
	index := p.send(t, "GET", "/", nil)
	if err := json.Unmarshal([]byte(index.body), &page); err != nil || len(page.Routes) == 0 {
		t.Fatalf("got %d %s, want a list of routes", index.status, index.body)
	}

	for _, entry := range page.Routes {
		method, path, _ := strings.Cut(strings.Replace(entry.Route, "{client}", "me", 1), " ")
		if method == "GET" { // A feed would never end.
			method = "HEAD"
		}
		if a := p.send(t, method, path, strings.NewReader(string(entry.Example))); a.status != http.StatusOK {
			t.Errorf("%s: got %d %s, want 200", entry.Route, a.status, a.body)
		}
	}
}

func TestAWrongBodyIsAnsweredWithAValidOne(t *testing.T) {
	var document struct{ Paths map[string]map[string]any }
	if err := json.Unmarshal(docs.OpenAPI(), &document); err != nil {
		t.Fatal(err)
	}

	p := start(t)
	for path, methods := range document.Paths {
		if methods["post"] == nil || path == "/v1/submit_group" { // A group always needs a signature.
			continue
		}
		for _, wrong := range []string{`{'id':(0,0),'data':'x'}`, "", "data=hello", `{"key":"colour"}`, "[]"} {
			var refusal struct {
				Message string
				Example json.RawMessage
			}
			a := p.curl(t, path, wrong)
			if err := json.Unmarshal([]byte(a.body), &refusal); err != nil || refusal.Example == nil {
				t.Fatalf("%s with %q: got %s, want an example", path, wrong, a.body)
			}
			if !strings.HasSuffix(refusal.Message, string(refusal.Example)) {
				t.Errorf("%s with %q: the message %q lacks the example", path, wrong, refusal.Message)
			}

			// Prove gets as far as finding that this replica has no key.
			again := p.curl(t, path, string(refusal.Example))
			if again.status != http.StatusOK && (path != "/v1/prove" || again.field(t, "code") == "INVALID_ARGUMENT") {
				t.Errorf("%s refuses its own example: %s", path, again.body)
			}
		}
	}

	for _, a := range []answered{p.curl(t, "/request", "{}"), p.send(t, "GET", "/request", nil)} {
		if a.field(t, "example") == nil {
			t.Errorf("got %s, want an example", a.body)
		}
	}
}

func TestEveryParameterOfOpenAPIIsAccepted(t *testing.T) {
	type parameter struct{ Name, In, Type, Format string }
	var document struct {
		Paths map[string]map[string]struct{ Parameters []parameter }
	}
	if err := json.Unmarshal(docs.OpenAPI(), &document); err != nil {
		t.Fatal(err)
	}

	p := start(t)
	tried := 0
	for path, methods := range document.Paths {
		url := strings.NewReplacer("{client}", "me", "{number}", "1").Replace(path)
		method := http.MethodGet
		if strings.HasPrefix(path, "/v1/follow/") || path == "/v1/mirror" || path == "/v1/history" { // These stream.
			method = http.MethodHead
		}

		for _, param := range methods["get"].Parameters {
			if param.In != "query" {
				continue
			}

			value := "1"
			switch {
			case param.Type == "boolean":
				value = "true"
			case param.Format == "byte", strings.HasSuffix(param.Name, "_base64"):
				value = "eA=="
			case param.Name == "sha256":
				value = strings.Repeat("0", 64)
			case param.Name == "from" && path == "/v1/mirror":
				value = "1.0_0123456789abcdef_0123456789abcdef"
			}

			if path == "/v1/history" && !strings.HasPrefix(param.Name, "key") {
				value += "&key=k"
			}

			tried++
			a := p.send(t, method, url+"?"+param.Name+"="+value, nil)
			if a.status == http.StatusBadRequest && !strings.Contains(a.body, "FAILED_PRECONDITION") {
				t.Errorf("%s refuses %s=%s: %s", path, param.Name, value, a.body)
			}
		}
	}
	if tried == 0 {
		t.Error("the document has no parameters")
	}
}

func TestAReplicaWithKeysShowsNoBodyThatItWouldRefuse(t *testing.T) {
	p := startGuarded(t)
	for _, a := range []answered{p.send(t, "GET", "/", nil), p.curl(t, "/v1/submit", "{'op':1}")} {
		if !strings.Contains(a.body, "pbft sign") || strings.Contains(a.body, "aGVsbG8=") {
			t.Errorf("got %s, want advice to sign, and no unsigned write", a.body)
		}
	}
}
