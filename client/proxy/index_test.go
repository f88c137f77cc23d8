//go:build !quick

package proxy

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestTheExamplesOfTheIndexWorkOnTheClustersApplication(t *testing.T) {
	for app, examples := range map[string]int{"log": 2, "kv": 4, "etcd": 2} {
		runProxy(t, setUp{settings: "state_machine: " + app}, func(t *testing.T, r *running) {
			var page struct {
				Routes []struct {
					Route   string
					Example json.RawMessage
				}
			}
			check(t, json.NewDecoder(r.send(t, "GET", "/", "").Body).Decode(&page))

			for _, entry := range page.Routes {
				path, isPost := strings.CutPrefix(entry.Route, "POST ")
				if !isPost {
					continue
				}
				examples--

				r.statusOf(t, "POST", path, string(entry.Example))
				response := r.send(t, "POST", path, string(entry.Example))
				text, _ := io.ReadAll(response.Body)
				refused := strings.Contains(string(text), `"ERROR`) || strings.Contains(string(text), `"RVJST1`)
				isWrite := !strings.HasSuffix(path, "read")
				if response.StatusCode != http.StatusOK || refused || strings.Contains(string(text), `"repeated":true`) != isWrite {
					t.Errorf("%s: the second call with %s got %s %s", app, entry.Example, response.Status, text)
				}
			}
			if examples != 0 {
				t.Errorf("%s: %d examples are missing", app, examples)
			}
		})
	}
}
