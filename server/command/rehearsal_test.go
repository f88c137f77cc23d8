//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"testing"
)

// assembleIn returns the command line with which the organisation in dir assembles a key-value store.
func assembleIn(dir string, files ...string) []string {
	return append([]string{"assemble", "--dir", dir, "--set", "state_machine=kv"}, files...)
}

// rehearse has the organisations a to d assemble a cluster. Then a, which keeps its keys and all its other files but
// the configuration, describes itself again in new.txt. The result is the rehearsal's id.
func rehearse(t *testing.T) (id any) {
	t.Helper()
	files := describeAll(t)
	runs(t, exitOK, "Wrote", assembleIn("b", files...)...)
	id = runJSON(t, exitOK, assembleIn("a", files...)...)["cluster_id"]

	removeAll(t, "a/pbft.yaml", "a/cluster.crt")
	writeText(t, "new.txt", runs(t, exitOK, "existing key", "describe", "--dir", "a", "a.example", "--name=a"))
	return id
}

func removeAll(t *testing.T, files ...string) {
	t.Helper()
	for _, file := range files {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOneNewDescriptionGivesAClusterAnotherIDThanItsRehearsal(t *testing.T) {
	rehearsal := rehearse(t)
	made := runJSON(t, exitOK, assembleIn("a", "new.txt", "b.txt", "c.txt", "d.txt")...)
	if made["cluster_id"] == rehearsal {
		t.Errorf("both clusters have the id %s", rehearsal)
	}
}

func TestAFounderCannotBeLedBackToTheIDOfARehearsal(t *testing.T) {
	rehearsal := rehearse(t).(string)

	runs(t, exitFailed, "is not your latest description", assembleIn("a", "a.txt", "b.txt", "c.txt", "d.txt")...)
	runs(t, exitUsage, "cluster_id cannot be set",
		assembleIn("a", "new.txt", "b.txt", "c.txt", "d.txt", "--set", "cluster_id="+rehearsal)...)
	if exists("a/pbft.yaml") {
		t.Error("a configuration with the rehearsal's id was written")
	}

	runs(t, exitFailed, "does not follow from your latest description", "fingerprint", "--dir", "a", "b/pbft.yaml")
}

func TestAFounderWhoHasDescribedTwiceIsToldWhatToSend(t *testing.T) {
	files := describeAll(t)
	kept := filepath.Join("a", "latest.description")
	runs(t, exitOK, "replaces your earlier one", "describe", "--dir", "a", "a.example", "--name=a") // The output is lost.

	runs(t, exitFailed, "send "+kept+" to the other organisations", assembleIn("a", files...)...)
	files[0] = kept
	made := runJSON(t, exitOK, assembleIn("a", files...)...)
	runs(t, exitOK, made["fingerprint"].(string), assembleIn("b", files...)...)
}

func TestAFounderWhoHasOnlyItsKeysMustDescribeItselfAgain(t *testing.T) {
	files := describeAll(t)
	removeAll(t, "a/latest.description")
	runs(t, exitFailed, "latest.description is missing", assembleIn("a", files...)...)

	writeText(t, "a/latest.description", "")
	runs(t, exitFailed, "describe\" again", assembleIn("a", files...)...)

	writeText(t, "a.txt", runs(t, exitOK, "", "describe", "--dir", "a", "a.example", "--name=a"))
	runs(t, exitOK, "Wrote", assembleIn("a", files...)...)
}

func TestFoundersMustChooseTheApplication(t *testing.T) {
	assemble := append([]string{"assemble", "--dir", "a"}, describeAll(t)...)
	runs(t, exitUsage, "--set state_machine=kv", assemble...)
	if exists("a/pbft.yaml") {
		t.Error("a configuration was written for an application that nobody chose")
	}

	runs(t, exitOK, "Application: log,", append(assemble, "--set", "state_machine=log")...)
}
