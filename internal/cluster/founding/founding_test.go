package founding

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"mime/quotedprintable"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/cluster/keys"
)

func keyOf(seed int) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte{byte(seed)}, ed25519.SeedSize))
}

func describe(t testing.TB, host string, replica, admin int) *Description {
	t.Helper()
	d, err := Describe("", config.Node{Host: host, Port: 30000}, keyOf(replica), keyOf(admin))
	if err != nil {
		t.Fatal(err)
	}
	d.Source = host + ".txt"
	return d
}

// signedAgain replaces the signatures of a description that has been edited.
func signedAgain(d *Description, replica, admin int) *Description {
	d.signatures = nil
	for _, seed := range []int{replica, admin} {
		signature := crypto.NewSigner(keyOf(seed)).Sign(noCluster, tagDescription, d.signed())
		d.signatures = append(d.signatures, signature[:]...)
	}
	return d
}

func founders(t *testing.T, n int) (all []*Description) {
	t.Helper()
	for i := range n {
		all = append(all, describe(t, fmt.Sprintf("%c.example", 'a'+i), i, 100+i))
	}
	return all
}

func assemble(t *testing.T, all []*Description, settings map[string]string) *Cluster {
	t.Helper()
	c, err := Assemble(all, settings)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func wantError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want an error with %q", name, err, want)
	}
}

func inUTF16(text string, bigEndian bool) string {
	var b []byte
	for _, u := range utf16.Encode([]rune(text)) {
		pair := []byte{byte(u), byte(u >> 8)}
		if bigEndian {
			slices.Reverse(pair)
		}
		b = append(b, pair...)
	}
	return string(b)
}

func TestADescriptionSurvivesMailAndChat(t *testing.T) {
	text := string(describe(t, "a.example", 1, 2).Text())
	lines := func(end string) string { return strings.ReplaceAll(text, "\n", end) }
	var mail bytes.Buffer
	w := quotedprintable.NewWriter(&mail)
	fmt.Fprint(w, "Grüße\n", lines(" "))
	_ = w.Close()
	for name, saved := range map[string]string{
		"as printed":         text,
		"Notepad":            "\ufeff" + lines("\r\n"),
		"PowerShell":         inUTF16("\ufeff"+lines("\r\n"), false),
		"UTF-16, big-endian": inUTF16(text, true),
		"Windows-1252":       "Gr\xfc\xdfe\n" + lines("\n\xa0"),
		"quoted twice":       "On Monday, Ann <ann@a.example> wrote:\n> > " + lines("\n> > ") + "\n-- \nBob",
		"double-spaced":      lines("\n\n"),
		"on one line":        lines(" "),
		"wrapped":            strings.ReplaceAll(text, " ", "\n> "),
		"Markdown":           "```text\n" + text + "```",
		"JSON":               strconv.Quote(text),
		"HTML":               "<div>" + strings.ReplaceAll(lines("<br>\n"), ": ", ":&nbsp;") + "</div>",
		"with a link":        strings.Replace(text, "a.example", "a.example<http://a.example/>", 1),
		"word processor":     strings.NewReplacer("-----", "——-", " ", "\u00a0", "\n", "\u200b\n").Replace(text),
		"quoted-printable":   "Content-Transfer-Encoding: quoted-printable\r\n\r\n" + mail.String(),
	} {
		got, err := Read(name, []byte(saved))
		if err != nil || len(got) != 1 || string(got[0].Text()) != text {
			t.Errorf("%s: got %d descriptions and error %v, want the original description", name, len(got), err)
		}
	}
}

func TestADescriptionProvesBothKeysAndTheAddress(t *testing.T) {
	own, other := describe(t, "a.example", 1, 2), describe(t, "b.example", 3, 4)
	text := string(own.Text())
	// forged returns the description after an edit, signed again with the keys that its author has.
	forged := func(edit func(*Description)) string {
		d := *own
		edit(&d)
		return string(signedAgain(&d, 1, 2).Text())
	}
	const private = "MC4CAQAwBQYDK2VwBCIEIC4RXxH3Yk1b9M7i2bXk8sF8gZ2B4DqZkqWfJkC5aT0Y"
	const pem = "-----BEGIN PRIVATE KEY-----\n" + private + "\n-----END PRIVATE KEY-----\n"
	for _, test := range []struct{ name, text, want string }{
		{"another host", strings.Replace(text, "a.example", "c.example", 1), "edited or damaged"},
		{"another port", strings.Replace(text, "30100", "30101", 1), "edited or damaged"},
		{"a port that wraps around", strings.Replace(text, "30000", "95536", 1), "address is invalid"},
		{"truncated", text[:len(text)/2], "END line is missing"},
		{"truncated, and followed by another", text[:len(text)/2] + "\n" + string(other.Text()), "END line is missing"},
		{"a line is missing", strings.Replace(text, "port: 30000\n", "", 1), "does not have the lines"},
		{"somebody else's replica key", forged(func(d *Description) { d.Node.Key = other.Node.Key }),
			"replica's key is not valid"},
		{"somebody else's administrator key", forged(func(d *Description) { d.Admin = other.Admin }),
			"administrator's key is not valid"},
		{"one key for both", forged(func(d *Description) { d.Admin = d.Node.Key }), "same key"},
		{"authority for another host", forged(func(d *Description) {
			d.Certificates = describe(t, "b.example", 1, 2).Certificates
		}), "not restricted"},
		{"a key file", pem, "contains a private key"},
		{"a key file in UTF-16", inUTF16(text+pem, false), "contains a private key"},
		{"a bare private key", text + private, "contains a private key"},
		{"a public key", own.Admin, "has no line"},
		{"empty", "", "has no line"},
		{"too many", strings.Repeat(text, config.MaxNodes+1), "at most 64"},
		{"too large", strings.Repeat(" ", MaxFile+1), "larger than the limit"},
	} {
		_, err := Read("a.txt", []byte(test.text))
		wantError(t, test.name, err, test.want)
		if err != nil && strings.Contains(err.Error(), private) {
			t.Errorf("%s: the error repeats the private key", test.name)
		}
	}
}

func TestEverybodyAssemblesTheSameCluster(t *testing.T) {
	for n, quorum := range map[int]int{4: 3, 5: 4, 7: 5} {
		all := founders(t, n)
		c := assemble(t, all, map[string]string{"state_machine": "kv", "max_state_bytes": "4 GiB", "own_spaces": "off"})
		slices.Reverse(all)
		again := assemble(t, all, map[string]string{"own_spaces": "off", "max_state_bytes": "4 GiB", "state_machine": "kv"})
		if !bytes.Equal(c.File, again.File) || !bytes.Equal(c.Certificates, again.Certificates) {
			t.Errorf("the result depends on the order of the descriptions:\n%s\n%s", c.File, again.File)
		}
		if cfg := c.Config; cfg.AdminQuorum != quorum || len(cfg.Admins) != n || !cfg.Signed() || cfg.Derived() ||
			cfg.StateMachine != "kv" {
			t.Errorf("%d founders assembled the wrong configuration:\n%s", n, c.File)
		}
		if err := CheckCertificates(c.Config, c.Certificates); err != nil {
			t.Error(err)
		}
	}
}

func TestDescriptionsMustNotShareAKeyOrAnAddress(t *testing.T) {
	all := founders(t, 3)
	for _, test := range []struct {
		name string
		last *Description
		want string
	}{
		{"the same description", all[0], "are the same description"},
		{"a corrected address", describe(t, "z.example", 0, 100), "a.example.txt and z.example.txt both have the key"},
		{"the same administrator", describe(t, "z.example", 9, 100), "both have the key"},
		{"a replica's key as an administrator's", describe(t, "z.example", 9, 0), "both have the key"},
		{"the same address", describe(t, "A.example.", 8, 9), "both have the address a.example:30000"},
	} {
		_, err := Assemble(append(slices.Clone(all), test.last), nil)
		wantError(t, test.name, err, test.want)
	}
	_, err := Assemble(all, nil)
	wantError(t, "three founders", err, "between 4 and 64 descriptions, including your own, got 3")
	_, err = Assemble(founders(t, 4), map[string]string{"admins": all[0].Admin})
	wantError(t, "other administrators", err, "admins cannot be set")
	_, err = Assemble(founders(t, 4), map[string]string{"state_machine": "kv\ndurability: memory"})
	wantError(t, "two lines in one setting", err, "state_machine")
}

func TestTheFingerprintCoversWhatAFileMeans(t *testing.T) {
	all := founders(t, 4)
	c := assemble(t, all, nil)
	text, stranger := string(c.File), crypto.FormatPublicKey(keys.Public(keyOf(50)))
	fingerprint := func(text string) string {
		cfg, err := config.Parse("pbft.yaml", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		f, err := Fingerprint(cfg)
		if err != nil {
			t.Fatal(err)
		}
		return f
	}
	printed, err := c.Config.YAML()
	if err != nil {
		t.Fatal(err)
	}
	want := fingerprint(text)
	for _, same := range []string{
		string(printed), "\ufeff" + strings.ReplaceAll(text, "\n", " # a note\r\n"),
		text + "data_dir: /srv/pbft\nlisten: 0.0.0.0\nmax_state_bytes: 1024 MiB\n",
	} {
		if fingerprint(same) != want {
			t.Errorf("the fingerprint differs for:\n%s", same)
		}
	}
	replace := func(old, new string) string { return strings.Replace(text, old, new, 1) }
	for _, other := range []string{
		replace("admin_quorum: 3", "admin_quorum: 2"), replace(`"b.example"`, `"z.example"`),
		replace("port: 30000", "port: 30001"), replace("peer_port: 30100", "peer_port: 30101"),
		replace(all[2].Node.Key, stranger), replace(all[2].Admin, stranger),
		text + "  - " + stranger + "\n",
		replace(fmt.Sprintf("%x", c.Config.ClusterID[:]), strings.Repeat("ab", 32)),
		text + "max_clients: 2000\n", text + "durability: memory\n", text + "loss%: 50\n",
		text + "allow_reply_hosts: [z.example]\n",
		text + "misc: {network_timeout: 60}\n", text + "former_ids: [" + strings.Repeat("ab", 32) + "]\n",
	} {
		if fingerprint(other) == want {
			t.Errorf("the fingerprint is the same for:\n%s", other)
		}
	}
}

func TestAReceivedClusterCrtHasNoFurtherAuthority(t *testing.T) {
	all := founders(t, 4)
	c := assemble(t, all, nil)
	text, stranger := string(c.Certificates), describe(t, "a.example", 50, 51).Certificates
	if err := CheckCertificates(c.Config, []byte("\ufeff"+strings.ReplaceAll(text, "\n", "\r\n"))); err != nil {
		t.Errorf("saved on Windows: %v", err)
	}

	// A newcomer may take any index, and its certificates are missing until it runs.
	for i, newcomer := range all {
		others := strings.Replace(text, string(newcomer.Certificates.PEM()), "", 1)
		if err := CheckCertificates(c.Config, []byte(others)); err != nil || others == text {
			t.Errorf("without the certificates of founder %d: %v", i, err)
		}
	}

	for name, forged := range map[string]string{
		"only a stranger's":   string(stranger.PEM()),
		"a stranger's last":   string(all[0].Certificates.PEM()) + string(stranger.PEM()),
		"added":               text + string(stranger.PEM()),
		"replaced":            strings.Replace(text, string(all[0].Certificates[1:].PEM()), string(stranger[1:].PEM()), 1),
		"added in lower case": text + strings.ToLower(string(stranger.PEM())),
	} {
		if CheckCertificates(c.Config, []byte(forged)) == nil {
			t.Errorf("%s: CheckCertificates accepted the forged file", name)
		}
	}
}

// FuzzRead checks that an edited description is either refused or read as the original.
func FuzzRead(f *testing.F) {
	// Fuzzing runs in several processes, which must all have the same description.
	d := describe(f, "a.example", 1, 2)
	d.Nonce = "NONCE"
	text := signedAgain(d, 1, 2).Text()
	f.Add(text)
	f.Add([]byte(inUTF16("> "+string(text), false)))
	f.Fuzz(func(t *testing.T, file []byte) {
		all, _ := Read("fuzz", file)
		for _, d := range all {
			if !bytes.Equal(d.Text(), text) {
				t.Errorf("%q is read as:\n%s", file, d.Text())
			}
		}
	})
}
