//go:build !quick

package etcdproxy

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/internal/cli"
)

func TestARepeatedURLAndAnIntervalOfZeroAreAccepted(t *testing.T) {
	f, err := parse("--listen-client-urls http://127.0.0.1:1,http://127.0.0.1:1/ " +
		"--listen-metrics-urls http://127.0.0.1:1 --watch-progress-notify-interval 0")
	if err != nil || len(f.api)+len(f.probes) != 1 || f.options.NotifyInterval != NotifyInterval {
		t.Errorf("got %v, %v, the interval %v and the error %v", f.api, f.probes, f.options.NotifyInterval, err)
	}
}

func TestFlagsMayHaveOneDash(t *testing.T) {
	root := &cobra.Command{Use: "pbft"}
	root.PersistentFlags().StringP("config", "c", "", "")
	serve := &cobra.Command{Use: "serve"}
	new(Flags).Define(serve.Flags())
	root.AddCommand(serve, &cobra.Command{Use: "submit"})

	for line, want := range map[string]string{
		"-c f serve -cert-file c -strict -tls-key=k": "-c f serve --cert-file c --strict --tls-key=k",
		"serve -name -strict -cf":                    "serve --name -strict -cf",
		"submit -config":                             "submit -config",
	} {
		if got := strings.Join(cli.DoubleDashes(root, strings.Fields(line)), " "); got != want {
			t.Errorf("%q became %q, want %q", line, got, want)
		}
	}
}

func TestASocketIsPlainOnlyInAListThatIsWrittenForEtcd(t *testing.T) {
	for list, secure := range map[string]bool{
		"unix://s,https://127.0.0.1:1":  false,
		"unixs://s,https://127.0.0.1:1": true,
		"unix:s,https://127.0.0.1:1":    true,
		"unix://s":                      true,
	} {
		if all, err := new(Flags).parseAPI(strings.Split(list, ","), true); err != nil || all[0].Secure != secure {
			t.Errorf("%s: got %v and the error %v", list, all, err)
		}
	}
}
