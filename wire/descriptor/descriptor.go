// Package descriptor provides the protobuf descriptors of the API with their comments,
// which the generated Go code lacks. Through gRPC reflection, grpcurl describe shows
// them.
package descriptor

import (
	_ "embed" // for Set
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// Set is the FileDescriptorSet of proto/ with source info, without imports. `make
// generate` writes it.
//
//go:embed pbft.binpb
var Set []byte

// Resolver returns the descriptors of Set. Others, such as the well-known types and the
// health service, come from the program's own registry.
func Resolver() (protodesc.Resolver, error) { return resolver() }

// resolver is built once, because that takes longer than the rest of a replica's start.
var resolver = sync.OnceValues(newResolver)

func newResolver() (protodesc.Resolver, error) {
	var fds descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(Set, &fds); err != nil {
		return nil, fmt.Errorf("descriptor set: %w; run make generate", err)
	}
	own := make(map[string]bool)
	for _, fd := range fds.GetFile() {
		own[fd.GetName()] = true
	}
	protoregistry.GlobalFiles.RangeFiles(func(file protoreflect.FileDescriptor) bool {
		if !own[file.Path()] {
			fds.File = append(fds.File, protodesc.ToFileDescriptorProto(file))
		}
		return true
	})
	files, err := protodesc.NewFiles(&fds)
	if err != nil {
		return nil, fmt.Errorf("descriptor set: %w; run make generate, and link the Go code of what it imports", err)
	}
	return files, nil
}
