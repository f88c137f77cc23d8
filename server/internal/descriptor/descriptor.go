// Package descriptor provides the API's protobuf descriptors together with their comments, which the generated Go code
// lacks. They are served through gRPC reflection, so that "grpcurl describe" shows the comments.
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

// resolver builds the resolver only once, because all replicas of a process can share it.
var resolver = sync.OnceValues(newResolver)

// newResolver links the files in Set with the files that they import, and with nothing else. Other packages in the
// program may register files that cannot be linked: etcd's API, for example, registers "kv.proto" but imports it under
// another path.
func newResolver() (protodesc.Resolver, error) {
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(Set, &set); err != nil {
		return nil, fmt.Errorf("descriptor set: %w; run make generate", err)
	}
	included := make(map[string]bool)
	for _, file := range set.GetFile() {
		included[file.GetName()] = true
	}
	for i := 0; i < len(set.File); i++ { // The list grows as imports are added.
		for _, path := range set.File[i].GetDependency() {
			if included[path] {
				continue
			}
			imported, err := protoregistry.GlobalFiles.FindFileByPath(path)
			if err != nil {
				return nil, fmt.Errorf("descriptor set: %s imports %s, whose Go code is not linked into this program: %w",
					set.File[i].GetName(), path, err)
			}
			included[path] = true
			set.File = append(set.File, protodesc.ToFileDescriptorProto(imported))
		}
	}
	files, err := protodesc.NewFiles(&set)
	if err != nil {
		return nil, fmt.Errorf("descriptor set: %w; run make generate", err)
	}
	return overlay{files}, nil
}

// overlay looks a descriptor up in the commented files first, and then in the program's global registry.
type overlay struct{ commented *protoregistry.Files }

func (o overlay) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	file, err := o.commented.FindFileByPath(path)
	if err != nil {
		return protoregistry.GlobalFiles.FindFileByPath(path)
	}
	return file, nil
}

func (o overlay) FindDescriptorByName(name protoreflect.FullName) (protoreflect.Descriptor, error) {
	descriptor, err := o.commented.FindDescriptorByName(name)
	if err != nil {
		return protoregistry.GlobalFiles.FindDescriptorByName(name)
	}
	return descriptor, nil
}
