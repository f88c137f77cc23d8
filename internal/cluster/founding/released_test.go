package founding

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

const samples = "../../../server/replica/testdata/released"

// releasedFiles returns the configurations, descriptions and fingerprints in the samples of the releases' data, by
// names of the form ARCHIVE/PATH.
func releasedFiles(t *testing.T) map[string][]byte {
	t.Helper()
	archives, err := filepath.Glob(filepath.Join(samples, "*.tgz"))
	noError(t, err)

	files := map[string][]byte{}
	for _, archive := range archives {
		f, err := os.Open(archive)
		noError(t, err)
		unzipped, err := gzip.NewReader(f)
		noError(t, err)

		for in := tar.NewReader(unzipped); ; {
			h, err := in.Next()
			if errors.Is(err, io.EOF) {
				break
			}
			noError(t, err)
			if name := path.Join(filepath.Base(archive), h.Name); isConfiguration(name) || path.Ext(name) == ".txt" {
				files[name], err = io.ReadAll(in)
				noError(t, err)
			}
		}
		noError(t, f.Close())
	}

	files["0.1-effective.yaml"], err = os.ReadFile("../config/testdata/released.yaml")
	noError(t, err)
	return files
}

func isConfiguration(name string) bool {
	base := path.Base(name)
	return strings.Contains(base, ".yaml") && base != "replica.yaml" && base != "nodes.yaml"
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// identityOf returns what an auditor has written down about a configuration.
func identityOf(t *testing.T, c *config.Config) string {
	t.Helper()
	fingerprint, err := Fingerprint(c)
	noError(t, err)
	return fmt.Sprintf("%x %s", c.ClusterID[:], fingerprint)
}

// recordedIdentities returns the lines of testdata/identities.txt, by the name of their file.
func recordedIdentities(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile("testdata/identities.txt")
	noError(t, err)

	recorded := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if name, identity, _ := strings.Cut(strings.TrimSpace(line), " "); name != "#" {
			recorded[name] = identity
		}
	}
	return recorded
}

func TestEveryReleasedFileKeepsItsIDAndItsFingerprint(t *testing.T) {
	longtest.Slow(t)
	recorded := recordedIdentities(t)
	files := releasedFiles(t)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if !isConfiguration(name) {
			continue
		}
		c, err := config.Parse(name, files[name])
		noError(t, err)

		switch got, want := identityOf(t, c), recorded[name]; {
		case want == "":
			t.Errorf("testdata/identities.txt lacks a line; check this one against the release, and add it:\n%s %s", name, got)
		case got != want:
			t.Errorf("%s has the id and the fingerprint\n%s, but it was released with\n%s", name, got, want)
		}
		delete(recorded, name)
	}

	for name := range recorded {
		t.Errorf("the released file %s is gone", name)
	}
}

func TestReleasedDescriptionsYieldTheSameIDAndFingerprint(t *testing.T) {
	longtest.Slow(t)
	recorded := recordedIdentities(t)
	files := releasedFiles(t)

	founders := map[string][]*Description{}
	for name, text := range files {
		if dir := path.Dir(name); path.Base(dir) == "descriptions" {
			found, err := Read(name, text)
			noError(t, err)
			file := path.Join(path.Dir(dir), "pbft.yaml")
			founders[file] = append(founders[file], found...)
		}
	}
	if len(founders) == 0 {
		t.Fatal("the samples have no descriptions")
	}

	for file, descriptions := range founders {
		assembled, err := Assemble(descriptions, chosenByFounders(t, files[file]))
		noError(t, err)
		if got := identityOf(t, assembled.Config); got != recorded[file] {
			t.Errorf("the descriptions of %s yield\n%s, but the release made\n%s", file, got, recorded[file])
		}

		// Some samples also hold what their own release printed.
		printed, ok := files[path.Join(path.Dir(file), "fingerprint.txt")]
		if _, fingerprint, _ := strings.Cut(recorded[file], " "); ok && !strings.Contains(string(printed), fingerprint) {
			t.Errorf("%s is recorded with the fingerprint %s, but its release printed:\n%s", file, fingerprint, printed)
		}
	}
}

// chosenByFounders returns the settings in an assembled file, except for those that Assemble has to derive.
func chosenByFounders(t *testing.T, file []byte) map[string]string {
	t.Helper()
	var values map[string]yaml.Node
	noError(t, yaml.Unmarshal(file, &values))

	chosen := map[string]string{}
	for name, v := range values {
		derived := slices.Contains(fixed, name) || name == "cluster_id" || name == "reply_policy" ||
			(name == "admin_quorum" && v.Value == "3")
		if !derived {
			chosen[name] = v.Value
		}
	}
	return chosen
}
