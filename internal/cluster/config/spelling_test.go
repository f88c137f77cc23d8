package config

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
)

func TestValuesAreReadAsPeopleWriteThem(t *testing.T) {
	for line, want := range map[string]func(*Config) bool{
		`ckpt_interval: "64"`:            func(c *Config) bool { return c.CheckpointInterval == 64 },
		`loss%: '5'`:                     func(c *Config) bool { return c.LossPercent == 5 },
		`loss%: 2.5 %`:                   func(c *Config) bool { return c.LossPercent == 2.5 },
		`view_change_timeout: 3`:         func(c *Config) bool { return c.ViewChangeTimeout == 3*time.Second },
		`view_change_timeout: "3"`:       func(c *Config) bool { return c.ViewChangeTimeout == 3*time.Second },
		`view_change_timeout: 3 s`:       func(c *Config) bool { return c.ViewChangeTimeout == 3*time.Second },
		`view_change_timeout: 1 min`:     func(c *Config) bool { return c.ViewChangeTimeout == time.Minute },
		`view_change_timeout: 5 seconds`: func(c *Config) bool { return c.ViewChangeTimeout == 5*time.Second },
		`sync_interval: 250ms`:           func(c *Config) bool { return c.SyncInterval == 250*time.Millisecond },
		`sync_interval: 1m30s`:           func(c *Config) bool { return c.SyncInterval == 90*time.Second },
		`result_cache: 67108864`:         func(c *Config) bool { return c.ResultCache == 64<<20 },
		`result_cache: 32MiB`:            func(c *Config) bool { return c.ResultCache == 32<<20 },
		`result_cache: 32 mib`:           func(c *Config) bool { return c.ResultCache == 32<<20 },
		`result_cache: 32Mi`:             func(c *Config) bool { return c.ResultCache == 32<<20 },
		`result_cache: 1GB`:              func(c *Config) bool { return c.ResultCache == 1_000_000_000 },
		`result_cache: 1.5 GiB`:          func(c *Config) bool { return c.ResultCache == 3<<29 },
		`result_cache: "2000000 bytes"`:  func(c *Config) bool { return c.ResultCache == 2_000_000 },
		`history_keep: All`:              func(c *Config) bool { return c.HistoryKeep == All },
		`durability: Memory`:             func(c *Config) bool { return c.Durability == Memory },
		`data_dir: 2024`:                 func(c *Config) bool { return c.DataDir == "2024" },
		`data_dir: " Bob’s data"`:        func(c *Config) bool { return c.DataDir == " Bob’s data" },
		`listen: 0.0.0.0`:                func(c *Config) bool { return c.Listen == "0.0.0.0" },
		`listen: DB1.`:                   func(c *Config) bool { return c.Listen == "db1" },
	} {
		if c := parse(t, four+line+"\n"); !want(c) {
			t.Errorf("the line %s was misread as %+v", line, c)
		}
	}
	quoted := parse(t, strings.ReplaceAll(sample, "30001", `"30001"`))
	if !reflect.DeepEqual(quoted, parse(t, sample)) {
		t.Errorf("with a port in quotes, the nodes were misread as %+v", quoted.Nodes)
	}
}

func TestAFileMeansTheSameHoweverItIsSaved(t *testing.T) {
	encode := func(order unicode.Endianness) string {
		out, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(sample)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	want := parse(t, sample)
	for how, text := range map[string]string{
		"with a byte-order mark":              "\ufeff" + sample,
		"by Windows":                          strings.ReplaceAll(sample, "\n", "\r\n"),
		"in UTF-16":                           encode(unicode.LittleEndian),
		"in UTF-16 without a mark":            encode(unicode.LittleEndian)[2:],
		"in UTF-16, big endian":               encode(unicode.BigEndian),
		"with a YAML version directive":       "# ours\n%YAML 1.2\n---\n" + sample,
		"between lines of three hyphens":      "---\n" + sample + "---\n",
		"with an end-of-document marker":      sample + "...\n",
		"with comments in another encoding":   sample + "# caf\xe9\n",
		"with a list that has only comments":  sample + "allow_reply_hosts:\n# - example.com\n",
		"with unusual characters in comments": sample + "#\t“as\u00a0is”\n",
	} {
		if c := parse(t, text); !reflect.DeepEqual(c, want) {
			t.Errorf("when saved %s, the file was misread as %+v", how, c)
		}
	}
}

func TestAnInvisibleCharacterIsReportedWithItsPosition(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"tab", "nodes:\n  - host: a\n\t  port: 1\n",
			`f:3: invalid YAML: column 1 contains a tab, but YAML must be indented with spaces`},
		{"no-break space for indentation", "nodes:\n  - host: a\n\u00a0\u00a0  port: 1\n",
			`f:3: the key "\u00a0\u00a0  port" contains a no-break space (U+00A0); replace it with a plain space`},
		{"no-break space after a key", "nodes:\n- host: a\n  port:\u00a01\n",
			`f:3: invalid YAML: column 8 contains a no-break space (U+00A0); replace it with a plain space`},
		{"zero-width space", "\u200bnodes:\n",
			`f:1: the key "\u200bnodes" contains an invisible character (U+200B); delete it`},
		{"curly quotes", four + "durability: “disk”\n",
			`f:6: durability is "“disk”", which contains the typographic quote “ (U+201C); replace it with " or '`},
		{"curly quotes around a key", four + "‘depth’: 1\n",
			`f:6: the key "‘depth’" contains the typographic quote ‘ (U+2018); replace it with " or '`},
		{"dash", "nodes:\n– host: a\n  port: 1\n",
			`f:2: invalid YAML: column 1 contains the dash – (U+2013); replace it with -`},
		{"full-width colon", four + "depth： 1\n",
			`f:6: invalid YAML: column 6 contains the full-width character ： (U+FF1A); replace it with :`},
		{"full-width letters", four + "listen: ａ\n",
			`f:6: listen is "ａ", which contains the full-width character ａ (U+FF41); replace it with a`},
		{"control character", four + "\x1a",
			`f:6: invalid YAML: column 1 contains a control character (U+001A); delete it`},
		{"Markdown", "```yaml\n" + four + "```\n",
			"f:1: invalid YAML: ``` marks a code block in Markdown; delete the lines that begin with it"},
		{"Markdown at the end", four + "```\n",
			"f:6: invalid YAML: ``` marks a code block in Markdown; delete the lines that begin with it"},
		{"zero byte", four + "\x00", `f:6: invalid YAML: column 1 contains a control character (U+0000); delete it`},
		{"another encoding", four + "data_dir: caf\xe9\n",
			`f:6: data_dir is "caf�", which contains bytes that are not valid UTF-8; save the file as UTF-8`},
	} {
		if _, err := Parse("f", []byte(tt.text)); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got\n%v\nwant\n%s", tt.name, err, tt.want)
		}
	}
}
