package config

import (
	"strings"
	"testing"
)

// four lists four valid nodes on lines 1 to 5, so any text appended to it starts on line 6.
var four = nodesOnly(4)

func TestBadFilesAreRefusedByLineKeyAndValue(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{"empty", "", `f: the file is empty; it needs at least the key "nodes"`},
		{"comment only", "# nothing\n", `f: the file is empty; it needs at least the key "nodes"`},
		{"null", "~\n", `f: the file is empty; it needs at least the key "nodes"`},
		{"scalar", "nodes\n",
			`f:1: the file must be a mapping, got "nodes"; the valid keys are admin_quorum, admins, ` +
				`allow_reply_hosts,`},
		{"list", "- nodes\n",
			`f:1: the file must be a mapping, got a list; the valid keys are admin_quorum, admins, ` +
				`allow_reply_hosts,`},
		{"syntax", "nodes: [\n", `f:1: invalid YAML: did not find expected node content`},
		{"not text", "\xff\xfe\x00",
			`f:1: the file is "�", which contains bytes that are not valid UTF-8; save the file as UTF-8`},
		{"tab", "nodes:\n\t- host: a\n",
			`f:2: invalid YAML: column 1 contains a tab, but YAML must be indented with spaces`},
		{"second document", four + "---\nloss%: 1\n",
			`f:6: a second YAML document begins here, but the file must contain only one`},
		{"bad second document", four + "---\n[\n", `f:7: invalid YAML: did not find expected node content`},
		{"too large", four + strings.Repeat("#\n", 1<<19), `f: the file is larger than the limit of 1 MiB`},

		{"unknown key", four + "los%: 3\n",
			`f:6: unknown key "los%"; the valid keys are admin_quorum, admins, allow_reply_hosts,`},
		{"key of another type", four + "1: 3\n",
			`f:6: unknown key 1; the valid keys are admin_quorum, admins, allow_reply_hosts,`},
		{"merge key", four + "<<: {loss%: 1}\n",
			`f:6: unknown key <<; the valid keys are admin_quorum, admins, allow_reply_hosts,`},
		{"unknown key in misc", four + "misc:\n  timeout: 3\n",
			`f:7: unknown key "timeout" in misc; the valid keys are network_timeout`},
		{"unknown key in a node", "nodes:\n- host: a\n  prot: 1\n",
			`f:3: unknown key "prot" in nodes[0]; the valid keys are host, key, peer_port, port`},
		{"duplicate key", four + "loss%: 3\nloss%: 4\n", `f:7: loss% is set to 4 here, but is already set on line 6`},
		{"duplicate key in a node", "nodes:\n- host: a\n  port: 1\n  host: b\n",
			`f:4: nodes[0].host is set to "b" here, but is already set on line 2`},
		{"dotted key", four + "misc.network_timeout: 3\n", `f:6: unknown key "misc.network_timeout"`},

		{"no nodes", "loss%: 3\n", `f: nodes is missing; it must list the replicas, each with a host and a port`},
		{"nodes empty", "nodes:\n", `f:1: nodes must be a list, got nothing`},
		{"nodes is a mapping", "nodes:\n  host: a\n", `f:2: nodes must be a list, got a mapping`},
		{"nodes is an empty list", "nodes: []\n",
			`f:1: nodes must list between 4 and 64 replicas, or 1 for experiments, got none`},
		{"node is a scalar", "nodes:\n- localhost:3000\n",
			`f:2: nodes[0] must be a mapping, got "localhost:3000"; the valid keys are host, key, peer_port, port`},
		{"two replicas", nodesOnly(2),
			`f:1: nodes must list between 4 and 64 replicas, or 1 for experiments, got 2; fewer than 4 cannot ` +
				`tolerate any fault`},
		{"three replicas", "\n" + nodesOnly(3),
			`f:2: nodes must list between 4 and 64 replicas, or 1 for experiments, got 3; fewer than 4 cannot ` +
				`tolerate any fault`},
		{"sixty-five replicas", nodesOnly(65), `f:1: nodes must have at most 64 entries, got 65`},
		{"no host", "nodes:\n- port: 1\n", `f:2: nodes[0].host is missing; every entry needs a host and a port`},
		{"no port", "nodes:\n\n- host: a\n", `f:3: nodes[0].port is missing; every entry needs a host and a port`},
		{"client without port", four + "clients:\n- host: a\n",
			`f:7: clients[0].port is missing; every entry needs a host and a port`},

		{"port 0", "nodes:\n- host: a\n  port: 0\n", `f:3: nodes[0].port must be between 1 and 65535, got 0`},
		{"port too large", "nodes:\n- host: a\n  port: 65536\n",
			`f:3: nodes[0].port must be between 1 and 65535, got 65536`},
		{"port octal", "nodes:\n- host: a\n  port: 0100\n",
			`f:3: nodes[0].port must be a whole number between 1 and 65535, got 0100; write it in plain digits, ` +
				`without separators or leading zeros`},
		{"port with commas", "nodes:\n- host: a\n  port: 8,080\n",
			`f:3: nodes[0].port must be a whole number between 1 and 65535, got "8,080"; write it in plain ` +
				`digits, without separators or leading zeros`},
		{"peer port out of range", "nodes:\n- host: a\n  port: 65500\n",
			`f:2: nodes[0].peer_port must be set, because its default of port + 100 would be 65600, and the ` +
				`highest port is 65535`},
		{"host with port", "nodes:\n- host: a:80\n  port: 1\n",
			`f:2: nodes[0].host must be a host name or an IP address, without a port or brackets, got "a:80"`},
		{"host is a number", "nodes:\n- host: 12\n  port: 1\n",
			`f:2: nodes[0].host must be a host name or an IP address, without a port or brackets, got 12`},
		{"host is not an address", "nodes:\n- host: 1.2.3\n  port: 1\n",
			`f:2: nodes[0].host must be a host name or an IP address, without a port or brackets, got "1.2.3"`},
		{"host empty", "nodes:\n- host: ''\n  port: 1\n",
			`f:2: nodes[0].host must be a host name or an IP address, without a port or brackets, got ""`},
		{"host null", "nodes:\n- host:\n  port: 1\n",
			`f:2: nodes[0].host must have a value, got nothing; if it has a default, omit the line to use the default`},
		{"host unspecified", "nodes:\n- host: 0.0.0.0\n  port: 1\n",
			`f:2: nodes[0].host must be an address that others can connect to, got "0.0.0.0"; to listen on all ` +
				`addresses, set listen to 0.0.0.0`},
		{"host in brackets", "nodes:\n- host: [::1]\n  port: 1\n",
			`f:2: invalid YAML: an IPv6 address must be written without brackets`},
		{"host is a list", "nodes:\n- host: [a]\n  port: 1\n",
			`f:2: nodes[0].host must be a host name or an IP address, got a list; write an IPv6 address without ` +
				`brackets`},
		{"listen with a port", four + "listen: 0.0.0.0:80\n",
			`f:6: listen must be a host name or an IP address of this machine, without a port, got "0.0.0.0:80"; ` +
				`0.0.0.0 stands for all of its addresses`},

		{"port used twice", "nodes:\n- {host: a, port: 1}\n- {host: b, port: 1}\n- {host: c, port: 1}\n" +
			"- host: A\n  port: 1\n",
			`f:6: nodes[3].port is 1, but a:1 is already used by nodes[0].port on line 2`},
		{"port is a peer port", "nodes:\n- {host: localhost, port: 30000}\n- {host: 127.0.0.1, port: 30100}\n" +
			"- {host: c, port: 1}\n- {host: d, port: 1}\n",
			`f:3: nodes[1].port is 30100, but 127.0.0.1:30100 is already used by nodes[0].peer_port (the ` +
				`default) on line 2`},
		{"peer port equals port", "nodes: [{host: a, port: 5,\n peer_port: 5}]\n",
			`f:2: nodes[0].peer_port is 5, but a:5 is already used by nodes[0].port on line 1`},
		{"client on a node's port", four + "clients:\n- host: localhost\n  port: 30002\n",
			`f:8: clients[0].port is 30002, but 127.0.0.1:30002 is already used by nodes[2].port on line 4`},

		{"text for a number", four + "ckpt_interval: ten\n",
			`f:6: ckpt_interval must be a whole number between 1 and 4096, got "ten"`},
		{"list for a number", four + "ckpt_interval: [10]\n", `f:6: ckpt_interval must be a single value, got a list`},
		{"mapping for a number", four + "ckpt_interval:\n  a: 1\n",
			`f:7: ckpt_interval must be a single value, got a mapping`},
		{"missing number", four + "ckpt_interval:\n",
			`f:6: ckpt_interval must have a value, got nothing; if it has a default, omit the line to use the default`},
		{"alias", four + "depth: &x 1\nckpt_interval: *x\n",
			`f:7: ckpt_interval must be a single value, got the alias *x`},
		{"fraction for a whole number", four + "ckpt_interval: 1.5\n",
			`f:6: ckpt_interval must be a whole number between 1 and 4096, got 1.5; write it in plain digits, ` +
				`without separators or leading zeros`},
		{"boolean", four + "ckpt_interval: true\n",
			`f:6: ckpt_interval must be a whole number between 1 and 4096, got true`},
		{"zero interval", four + "ckpt_interval: 0\n", `f:6: ckpt_interval must be between 1 and 4096, got 0`},
		{"negative", four + "ckpt_interval: -1\n", `f:6: ckpt_interval must be between 1 and 4096, got -1`},
		{"huge", four + "ckpt_interval: 99999999999999999999\n",
			`f:6: ckpt_interval must be between 1 and 4096, got 99999999999999999999`},
		{"hexadecimal", four + "ckpt_interval: 0x10\n",
			`f:6: ckpt_interval must be a whole number between 1 and 4096, got 0x10; write it in plain digits, ` +
				`without separators or leading zeros`},
		{"one checkpoint in the window", four + "window_checkpoints: 1\n",
			`f:6: window_checkpoints must be between 2 and 64, got 1`},
		{"odd client window", four + "client_window: 100\n",
			`f:6: client_window must be a multiple of 64 between 64 and 65536, got 100`},
		{"loss below", four + "loss%: -0.5\n", `f:6: loss% must be a number between 0 and 100, got -0.5`},
		{"loss above", four + "loss%: 100.1\n", `f:6: loss% must be a number between 0 and 100, got 100.1`},
		{"loss is not a number", four + "loss%: .nan\n", `f:6: loss% must be a number between 0 and 100, got .nan`},
		{"loss infinite", four + "loss%: .inf\n", `f:6: loss% must be a number between 0 and 100, got .inf`},
		{"no time", four + "sync_interval: 0\n",
			`f:6: sync_interval must be between 0.01 and 3600 seconds, got 0; write a number of seconds, or add a ` +
				`unit, as in 500 ms, 2 s or 1 min`},
		{"time with a comma", four + "misc:\n  network_timeout: 0,5\n",
			`f:7: misc.network_timeout must be between 0.01 and 3600 seconds, got "0,5"; write a number of ` +
				`seconds, or add a unit, as in 500 ms, 2 s or 1 min`},
		{"time in days", four + "view_change_timeout: 1 day\n",
			`f:6: view_change_timeout must be between 0.1 and 60 seconds, got "1 day"; write a number of seconds, ` +
				`or add a unit, as in 500 ms, 2 s or 1 min`},
		{"time too long", four + "view_change_timeout: 61\n",
			`f:6: view_change_timeout must be between 0.1 and 60 seconds, got 61; write a number of seconds, or ` +
				`add a unit, as in 500 ms, 2 s or 1 min`},
		{"misc is a list", four + "misc: []\n",
			`f:6: misc must be a mapping, got a list; the valid keys are network_timeout`},
		{"bytes below", four + "max_batch_bytes: 4 KiB\n",
			`f:6: max_batch_bytes must be between 260 KiB and 64 MiB, got "4 KiB"`},
		{"bytes with another unit", four + "max_batch_bytes: 1 MBit\n",
			`f:6: max_batch_bytes must be between 260 KiB and 64 MiB, got "1 MBit"; write a number of bytes, or ` +
				`use one of the units KiB, MiB, GiB, KB, MB and GB`},
		{"bytes with an ambiguous unit", four + "max_batch_bytes: 1.5m\n",
			`f:6: max_batch_bytes must have an unambiguous unit, got "1.5m"; write 1.5 MiB for powers of 1024, or ` +
				`1.5 MB for powers of 1000`},
		{"bytes overflow", four + "result_cache: 99999999999 GiB\n",
			`f:6: result_cache must be between 1 MiB and 1024 GiB, got "99999999999 GiB"; write a number of ` +
				`bytes, or use one of the units KiB, MiB, GiB, KB, MB and GB`},
		{"long value", four + "depth: " + strings.Repeat("x", 200) + "\n",
			`f:6: depth must be a whole number between 1 and 4096, got "` + strings.Repeat("x", 80) + `..."`},

		{"signed clients", four + "client_auth: signature\n",
			`f:6: client_auth is signature, which requires replicas with keys; add a key to every entry under ` +
				`nodes`},
		{"unknown authentication", four + "client_auth: password\n",
			`f:6: client_auth must be none or signature, got "password"`},
		{"durability", four + "durability: none\n", `f:6: durability must be disk or memory, got "none"`},
		{"data_dir empty", four + "data_dir: ''\n", `f:6: data_dir must be the path of a directory, got ""`},
		{"data_dir nothing", four + "data_dir: ~\n",
			`f:6: data_dir must be a single value, got ~, which YAML reads as null unless it is quoted`},
		{"history_keep", four + "history_keep: some\n",
			`f:6: history_keep must be between 1 MiB and 1024 GiB, or be the word all, got "some"; write a number ` +
				`of bytes, or use one of the units KiB, MiB, GiB, KB, MB and GB`},
		{"state machine", four + "state_machine: 7up\n",
			`f:6: state_machine must begin with a letter and consist of at most 64 letters, digits, '_', '-' and ` +
				`'.', got "7up"`},
		{"cluster id too short", four + "cluster_id: abcd\n",
			`f:6: cluster_id must consist of 64 hexadecimal digits that are not all zero, got "abcd"`},
		{"cluster id zero", four + "cluster_id: " + strings.Repeat("0", 64) + "\n",
			`f:6: cluster_id must consist of 64 hexadecimal digits that are not all zero, got ` + strings.Repeat("0", 64)},
		{"reply host is a URL", four + "allow_reply_hosts:\n- a\n- http://b\n",
			`f:8: allow_reply_hosts[1] must be a host name or an IP address, without a port or brackets, got ` +
				`"http://b"`},
		{"reply hosts is not a list", four + "allow_reply_hosts: a\n", `f:6: allow_reply_hosts must be a list, got "a"`},

		{"window too large for a view change", nodesOnly(16) + "ckpt_interval: 128\n",
			`f:18: ckpt_interval must be at most 120 while window_checkpoints is 4, got 128; a view change among ` +
				`16 replicas can describe a window of at most 480 batches`},
		{"window too small for batches", four + "window_bytes: 1 MiB\n",
			`f:6: window_bytes must be at least 65 MiB, got 1 MiB; it must hold two checkpoint intervals of 128 ` +
				`batches, and each batch needs at least 260 KiB`},
		{"interval too large for the window", four + "ckpt_interval: 1000\nwindow_checkpoints: 2\n",
			`f: window_bytes must be at least 520000 KiB, got 256 MiB (the default)`},
		{"cached result larger than the cache", four + "reply_bytes: 2 KiB\n",
			`f: max_cached_result must be at most reply_bytes (2 KiB), got 4 KiB (the default)`},
		{"too few pending", four + "max_pending: 1000\n",
			`f:6: max_pending must be at least 1024, got 1000; each of the 4 replicas needs room for a group of ` +
				`256 requests`},
		{"too few pending bytes", four + "max_pending_bytes: 3 MiB\n",
			`f:6: max_pending_bytes must be at least 4 MiB, got 3 MiB; each of the 4 replicas needs room for ` +
				`max_batch_bytes (1 MiB)`},
		{"too few bytes per client", four + "client_pending_bytes: 512 KiB\n",
			`f:6: client_pending_bytes must be at least max_batch_bytes (1 MiB), got 512 KiB`},
		{"repair budget smaller than a batch", four + "status_budget: 512 KiB\n",
			`f:6: status_budget must be at least max_batch_bytes (1 MiB), got 512 KiB; otherwise a lost batch ` +
				`could not be sent again`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c, err := Parse("f", []byte(tt.text))
			if err == nil {
				t.Fatalf("Parse accepted the file, and returned %+v", c)
			}
			if c != nil {
				t.Error("got both a configuration and an error")
			}
			if !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got\n%v\nwant\n%s", err, tt.want)
			}
		})
	}
}

func TestAllProblemsAreReportedAtOnceUpToALimit(t *testing.T) {
	_, err := Parse("f", []byte(four+"loss%: 101\ndepth: 0\nlos: 1\n"))
	if err == nil || strings.Count(err.Error(), "\n") != 2 {
		t.Errorf("want an error with three lines, got:\n%v", err)
	}
	_, err = Parse("f", []byte(four+strings.Repeat("los: 1\n", 100)))
	if err == nil || !strings.HasSuffix(err.Error(), "\nf: too many problems; 80 more not shown") {
		t.Errorf("want the list of problems to be cut short, got:\n%v", err)
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{sample, four, "", "[", "nodes: [{host: ::1, port: 1}]", four + "<<: *a\n",
		four + "loss%: !!float 1\nx: &a [*a]\n", "? [a]\n: b\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		c, err := Parse("f", data)
		if err != nil {
			return
		}
		out, err := c.YAML()
		if err != nil {
			t.Fatal(err)
		}
		d, err := Parse("f", out)
		if err != nil {
			t.Fatalf("%s\nis refused when printed as\n%s\n%v", data, out, err)
		}
		if c.Digest() != d.Digest() || c.ClusterID != d.ClusterID {
			t.Fatalf("%s\nreads back as a different configuration:\n%s", data, out)
		}
	})
}
