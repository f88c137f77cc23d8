// Package descriptor provides the API's protobuf descriptors together with their comments, which the generated Go code
// lacks. They are served through gRPC reflection, so that "grpcurl describe" shows the comments.
//
// This package is an implementation detail, not a supported API.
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

// Set is the encoded FileDescriptorSet of proto/. It includes source info but not the imported files. It is written by
// `make generate`.
//
//go:embed pbft.binpb
var Set []byte

// Resolver returns a resolver for the descriptors in Set. All other descriptors, such as those of the well-known types
// and the health service, come from the program's global registry.
func Resolver() (protodesc.Resolver, error) { return resolver() }

// resolver builds the resolver only once, because doing so takes longer than the rest of a replica's start-up.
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
