package command

import (
	"encoding/base64"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// printBanner prints what is running and suggests commands to try next. made is the path of a newly created
// configuration file, or "". client is the name of the client program.
func printBanner(w io.Writer, cfg *config.Config, file, made, client string) {
	write := "hello"
	read := "hello again"
	if cfg.StateMachine == "kv" {
		write = "put greeting hello"
		read = "get greeting"
	}
	addr := cfg.Nodes[slices.IndexFunc(cfg.Nodes, func(n config.Node) bool { return !n.Removed })].Addr()
	if file != defaultConfig {
		client += " -c " + escape.ShellWord(file)
	}
	noun := "replicas run"
	if cfg.NumReplicas() == 1 {
		noun = "replica runs"
	}
	if made != "" {
		fmt.Fprintf(w, "Created %s, which describes a cluster on this machine.\n", escape.ShellWord(made))
	}
	fmt.Fprintf(w, "%d %s in this process; %d may be faulty. %s\nTry these commands in another terminal:\n\n",
		cfg.NumReplicas(), noun, cfg.F(), describeStorage(cfg))
	if cfg.StateMachine == "etcd" {
		fmt.Fprintf(w, "  %s status\n\nTo serve etcd's API, start a proxy as in docs/etcd.md#on-several-hosts.\n"+
			"Press Ctrl-C to stop.\n", client)
		return
	}
	if cfg.Signed() {
		command := "submit '" + write + "'"
		if cfg.StateMachine == "kv" { // This application's operations have commands of their own.
			command = write
		}
		if rules.RunsPrograms(cfg.StateMachine, cfg.RulesVersion) {
			fmt.Fprintf(w, "  %s program propose FILE\n", client)
			command = "submit 'YOUR OPERATION'"
		}
		fmt.Fprintf(w, "  %s %s\n  %s status\n", client, command, client)
		fmt.Fprint(w, "\nCallers without keys, such as curl, need a proxy; see docs/proxy.md.\nPress Ctrl-C to stop.\n")
		return
	}
	if platform.Windows { // Its shells would drop the quotes from the JSON for curl and grpcurl.
		fmt.Fprintf(w, "  %[1]s submit %[2]s\n  %[1]s status\n\nPress Ctrl-C to stop.\n", client, escape.ShellWord(write))
		return
	}
	url := "http://"
	plain := "-plaintext"
	if cfg.Keyed() {
		file := escape.ShellWord(filepath.Join(filepath.Dir(file), certificates))
		url = "--cacert " + file + " https://"
		plain = "-cacert " + file
	}
	fmt.Fprintf(w, "  curl --data '{\"data\":\"%s\"}' %s%s/request\n", write, url, addr)
	fmt.Fprintf(w, "  grpcurl %s -d '{\"op\":\"%s\"}' %s pbft.v1.ClientService/Submit\n",
		plain, base64.StdEncoding.EncodeToString([]byte(read)), addr)
	switch {
	case cfg.StateMachine == "kv":
		fmt.Fprintf(w, "  %s %s\n", client, read)
	case len(cfg.Clients) > 0:
		fmt.Fprintf(w, "  %s -id 0 -nm 5\n", client)
	}
	fmt.Fprint(w, "\nPress Ctrl-C to stop.\n")
}

// describeStorage returns a sentence that says where the replicas keep their data.
func describeStorage(cfg *config.Config) string {
	if cfg.Durability == config.Memory {
		return "Nothing is kept on disk."
	}
	dir, err := cfg.LocateData(0)
	if err != nil { // This cannot happen, since the replicas are already using their directories.
		return ""
	}
	return "The data is kept in " + escape.ShellWord(filepath.Dir(dir)) + "."
}
