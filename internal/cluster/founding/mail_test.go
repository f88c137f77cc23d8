package founding

import (
	"encoding/base64"
	"strings"
	"testing"
)

func TestADescriptionSurvivesEncodingsAndLinks(t *testing.T) {
	d := founders(t, 1)[0]
	text := string(d.Text())
	part := func(encoding, body string) string {
		return "--==12==\nContent-Transfer-Encoding: " + encoding + "\n\n" + body + "\n--==12==--\n"
	}
	quoted := strings.NewReplacer("=", "=3D", "MCow", "MC=\now").Replace(text)
	for name, file := range map[string]string{
		"two encodings":   part("quoted-printable", quoted) + part("8bit", text),
		"an attachment":   part("base64", base64.StdEncoding.EncodeToString(d.Text())),
		"entities":        strings.NewReplacer("+", "&#43;", "/", "&#x2F;", "\n", "<br>&gt; ").Replace(text),
		"a chat's link":   strings.ReplaceAll(text, "a.example", "<http://a.example|a.example>"),
		"a Markdown link": strings.ReplaceAll(text, "a.example", "[a.example](http://a.example)"),
	} {
		all, err := Read(name, []byte(file))
		if err != nil || len(Merge(append(all, d))) != 1 {
			t.Errorf("%s: got %d descriptions and %v, want copies of the original", name, len(all), err)
		}
	}
}

func TestTheFingerprintCoversWhoHasNoVoteYet(t *testing.T) {
	c, err := Assemble(founders(t, 4), nil)
	if err != nil {
		t.Fatal(err)
	}
	before, _ := Fingerprint(c.Config)
	c.Config.Joining = []string{c.Config.Nodes[0].Key}
	if after, _ := Fingerprint(c.Config); after == before {
		t.Error("the fingerprint has not changed")
	}
}
