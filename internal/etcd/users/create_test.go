package users

import (
	"os"
	"runtime"
	"strings"
	"testing"
)

func TestANewPasswordIsPrivateAndReplacesNothing(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := Create("web.users"); err != nil {
		t.Fatal(err)
	}

	texts := map[string]string{}
	for _, name := range []string{"web.users", "web.secret", "web.curl"} {
		info, err := os.Stat(name)
		if err != nil || (info.Mode().Perm() != 0o600 && runtime.GOOS != "windows") {
			t.Fatalf("%s: got %v and %v, want a private file", name, info, err)
		}
		text, _ := os.ReadFile(name)
		texts[name] = strings.TrimSpace(string(text))
	}
	password := texts["web.secret"]
	hash := parse([]byte(texts["web.users"])).hashes[FirstUser]
	forCurl := `user = "app:` + password + `"`
	if len(password) != secretDigits || !bcryptMatches(hash, password) || texts["web.curl"] != forCurl {
		t.Errorf("the files do not agree on a long password: %q", texts)
	}

	if err := os.Remove("web.secret"); err != nil {
		t.Fatal(err)
	}
	err := Create("web.other")
	if left, _ := os.ReadDir("."); err == nil || !strings.Contains(err.Error(), "web.curl is in") || len(left) != 2 {
		t.Errorf("a second file with the same stem gave %v, and left %v", err, left)
	}
}
