package config

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestTheLastFoundingMarkCounts(t *testing.T) {
	const first = "# may be founded until: 2030-01-08\n"
	for text, want := range map[string]string{
		"":    "0001-01-01",
		first: "2030-01-08",
		first + "#May be founded until '2030-02-01' \r\n": "2030-02-01",
		first + "# may be founded until: 0001-01-01":      "1970-01-01",
		first + "cluster_state: existing\n":               "0001-01-01",
	} {
		c := parse(t, nodesOnly(4)+text)
		if got := c.FoundUntil.Format(time.DateOnly); got != want {
			t.Errorf("%q permits the founding until %s, want %s", text, got, want)
		}

		printed, err := c.YAML()
		if err != nil {
			t.Fatal(err)
		}
		if again := parse(t, string(printed)); !again.FoundUntil.Equal(c.FoundUntil) {
			t.Errorf("%q is printed with the date %s", text, again.FoundUntil)
		}
	}
}

func TestAMistypedFoundingMarkIsRefused(t *testing.T) {
	for _, date := range []string{"", "tomorrow", "2030-13-01", "31.01.2030"} {
		_, err := Parse("pbft.yaml", []byte("\n# may be founded until: "+date+"\n"+nodesOnly(4)))
		if text := fmt.Sprint(err); !strings.Contains(text, "pbft.yaml:2") || !strings.Contains(text, "2030-01-31") {
			t.Errorf("the date %q gives %v, want the line and an example", date, err)
		}
	}
}
