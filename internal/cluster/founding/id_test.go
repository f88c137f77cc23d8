package founding

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestOneFounderMakesTheIDNew(t *testing.T) {
	rehearsal := founders(t, 4)
	old := assemble(t, rehearsal, nil).Config.ClusterID

	for i, again := range founders(t, 4) {
		all := slices.Clone(rehearsal)
		all[i] = again
		if assemble(t, all, nil).Config.ClusterID == old {
			t.Errorf("the new description of founder %d gives the rehearsal's id", i)
		}
	}

	_, err := Assemble(rehearsal, map[string]string{"cluster_id": strings.Repeat("ab", 32)})
	wantError(t, "a chosen id", err, "cluster_id cannot be set")
}

func TestANonceCannotBeChangedOrRemoved(t *testing.T) {
	d := describe(t, "a.example", 1, 2)
	earlier := describe(t, "a.example", 1, 2)
	text := string(d.Text())

	for name, edited := range map[string]string{
		"an earlier nonce": strings.Replace(text, d.Nonce, earlier.Nonce, 1),
		"no nonce":         strings.Replace(text, "nonce: "+d.Nonce+"\n", "", 1),
	} {
		_, err := Read("a.txt", []byte(edited))
		wantError(t, name, err, "signature of the replica's key is not valid")
	}
}

func TestAFounderAcceptsOnlyAnIDThatFollowsFromItsDescription(t *testing.T) {
	for _, version := range []string{"7", "8"} {
		settings := map[string]string{"rules_version": version}
		rehearsal := assemble(t, founders(t, 4), settings)
		c := assemble(t, founders(t, 4), settings)
		own := c.Founders[2]

		onWindows := bytes.ReplaceAll(c.File, []byte("\n"), []byte("\r\n"))
		if !own.IsOriginOf(c.Config.ClusterID, c.File) || !own.IsOriginOf(c.Config.ClusterID, onWindows) {
			t.Errorf("the founder refuses its own cluster:\n%s", c.File)
		}

		listed := fmt.Appendf(nil, "%s# description_digest: %x\n", rehearsal.File, own.digest())
		for name, file := range map[string][]byte{
			"its own file": rehearsal.File, "the new file's comments": c.File, "an added comment": listed, "no comments": nil,
		} {
			if own.IsOriginOf(rehearsal.Config.ClusterID, file) {
				t.Errorf("the founder accepts the rehearsal's id with %s", name)
			}
		}
	}
}
