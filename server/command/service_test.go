//go:build !quick

package command

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// packagedUnit holds the real paths. No test may use them, since the developer's machine may run the service.
var packagedUnit = unit

func init() { unit.settings = "" }

// installService changes to the configuration's directory on a host whose service runs replica 2.
func installService(t *testing.T, settings string) {
	t.Helper()
	enterHost(t, map[string]string{"replica.pem": "replica-2.pem"})
	t.Setenv("STATE_DIRECTORY", "")

	before := unit
	t.Cleanup(func() { unit = before })
	unit.config, _ = filepath.Abs(defaultConfig)
	unit.workDir = t.TempDir()
	unit.settings = filepath.Join(t.TempDir(), "pbftd")
	if err := os.WriteFile(unit.settings, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
}

func wantDataDir(t *testing.T, want string, args ...string) {
	t.Helper()
	if got := startOne(t, args...).Config.DataDir; got != want {
		t.Errorf("%q keeps the data in %q, want %q", args, got, want)
	}
}

func TestTheProgramKnowsThePathsOfTheUnit(t *testing.T) {
	text, err := os.ReadFile("../../deploy/systemd/pbftd.service")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{
		"EnvironmentFile=-" + packagedUnit.settings,
		"Environment=PBFT_CONFIG=" + packagedUnit.config,
		"WorkingDirectory=" + packagedUnit.workDir,
	} {
		if !strings.Contains(string(text), line+"\n") {
			t.Errorf("the unit lacks the line %s", line)
		}
	}
}

func TestCommandsUseTheServicesData(t *testing.T) {
	for settings, want := range map[string]string{
		"#PBFT_DATA_DIR=a\n":                                      "data",
		"PBFT_DATA_DIR=a\n PBFT_DATA_DIR = b c \r\n":              "b c",
		"# The host's disk\nPBFT_DATA_DIR='b c'":                  "b c",
		`PBFT_DATA_DIR="b \"c\""`:                                 `b "c"`,
		"PBFTD_FLAGS=-i 2 \\\n --data-dir 'b c'\nPBFT_DATA_DIR=a": "b c",
	} {
		installService(t, settings)
		want = filepath.Join(unit.workDir, want)
		wantDataDir(t, want)

		t.Chdir(t.TempDir())
		wantDataDir(t, want)
		wantDataDir(t, want, "-c", unit.config)
		wantDataDir(t, "mine", "--data-dir", "mine")
	}
}

func TestCommandsUseTheServicesKeyAndIndex(t *testing.T) {
	installService(t, "PBFT_INDEX=1\nPBFT_KEY=/keys/one.pem")
	if o := startOne(t); o.Index != 1 || o.KeyFile != "/keys/one.pem" {
		t.Errorf("got replica %d with %s, want the service's", o.Index, o.KeyFile)
	}
	if o := startOne(t, "-i", "2"); o.Index != 2 || o.KeyFile != "replica.pem" {
		t.Errorf("got replica %d with %s, want replica 2 with its own key", o.Index, o.KeyFile)
	}
}

func TestTheServiceDoesNotAffectOtherClusters(t *testing.T) {
	installService(t, "PBFT_DATA_DIR=a\nPBFT_INDEX=invalid")
	enterHost(t, map[string]string{"replica.pem": "replica-2.pem"})
	wantDataDir(t, "data")
}

func TestDataBesideTheConfigurationCountsOnlyIfTheServiceHasNone(t *testing.T) {
	installService(t, "")
	for _, dir := range []string{"data", filepath.Join(unit.workDir, "data")} {
		if err := os.MkdirAll(filepath.Join(dir, "2"), 0o700); err != nil {
			t.Fatal(err)
		}
		wantDataDir(t, dir)
	}
}

func TestTheImageReplacesOnlyADataDirThatItLacks(t *testing.T) {
	t.Setenv("PBFT_DATA_DIR_FALLBACK", "/volume")
	mounted := t.TempDir()
	for dir, want := range map[string]string{
		mounted:                 mounted,
		mounted + "/data":       mounted + "/data",
		mounted + "/store/data": "/volume",
	} {
		t.Chdir(t.TempDir())
		text := "nodes: [{host: localhost, port: 30000}]\ndata_dir: " + dir
		if err := os.WriteFile(defaultConfig, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		wantDataDir(t, want, "-i", "0")
	}
}

func TestHoldPostponesTheExitUntilASignal(t *testing.T) {
	enterHost(t, map[string]string{"replica.pem": "replica-2.pem"})
	for name, test := range map[string]struct {
		run  func(context.Context) error
		want int
	}{
		"running": {run: untilEnd, want: exitOK},
		"removed": {run: func(context.Context) error { return nil }, want: exitOK},
		"halted":  {run: func(context.Context) error { return errors.New("the disk has failed") }, want: exitFailed},
	} {
		testport.Bubble(t, func(t *testing.T) {
			b := newTestbed(0, test.run)
			signals := make(chan os.Signal, 1)
			b.signals = func() <-chan os.Signal { return signals }
			time.AfterFunc(time.Minute, func() { signals <- syscall.SIGTERM })

			began := time.Now()
			code := b.main([]string{"--hold"})
			if took := time.Since(began); code != test.want || took < time.Minute {
				t.Errorf("a %s replica exited with %d after %v, want %d after the signal", name, code, took, test.want)
			}
		})
	}
}
