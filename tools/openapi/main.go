// Command openapi is the plugin with which "make generate" writes docs/api/pbft.swagger.json. It runs grpc-gateway's
// generator, and then corrects the description wherever the service differs from that generator's assumptions.
package main

import (
	"fmt"
	"os"
	"os/exec"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/pluginpb"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "openapi:", err)
		os.Exit(1)
	}
}

func run() error {
	// The main module pins the generator, and the paths in its options are relative to that module.
	generator := exec.Command("go", "-C", "..", "tool", "protoc-gen-openapiv2")
	generator.Stdin = os.Stdin
	generator.Stderr = os.Stderr
	out, err := generator.Output()
	if err != nil {
		return fmt.Errorf("protoc-gen-openapiv2: %w", err)
	}

	var response pluginpb.CodeGeneratorResponse
	if err := proto.Unmarshal(out, &response); err != nil {
		return err
	}
	for _, file := range response.GetFile() {
		corrected, err := correct(file.GetContent())
		if err != nil {
			return fmt.Errorf("%s: %w", file.GetName(), err)
		}
		file.Content = &corrected
	}

	out, err = proto.Marshal(&response)
	if err != nil {
		return err
	}
	_, err = os.Stdout.Write(out)
	return err
}
