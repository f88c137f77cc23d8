//go:build !quick

package command

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAMissingRightIsTheSameErrorAtEveryRouteOfAProxy(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "rules_version: 7")
		monitor := r.newActor(t, "monitor")
		r.want(t, exitOK, "grant", "monitor", monitor.key, "--rights", "metrics")
		client := &http.Client{Transport: testport.Transport()}
		url := "http://" + r.serveProxy(t, monitor.file)

		for _, path := range []string{"/v1/log", "/v1/follow/log", "/v1/follow/events", "/v1/follow/changes", "/v1/mirror"} {
			answer, err := client.Get(url + path)
			if err != nil {
				t.Fatal(err)
			}
			text, _ := io.ReadAll(answer.Body)
			answer.Body.Close()
			wantAll(t, fmt.Sprint(path, " ", answer.StatusCode, " ", string(text)), " 403 {", "right is missing")
		}
		for path, body := range map[string]string{"/read": `{"data":"get a"}`, "/v1/read": `{"op":"Z2V0IGE="}`} {
			wantAll(t, path+" "+post(t, client, url+path, body), " 403 {", "right is missing")
		}

		// Released clients depend on this exception.
		got := post(t, client, url+"/request", `{"data":"put a 1"}`)
		if !strings.HasPrefix(got, "401 ") || !strings.Contains(got, "submit right") {
			t.Errorf("a write got %s, want 401 and the name of the right", got)
		}
	})
}
