package api

import (
	_ "embed" // for descriptors
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/pbft-go/pbft/docs"
)

// descriptors is the encoded FileDescriptorSet of proto/, without the imported files. It has the comments, which the
// generated Go code lacks, so that "grpcurl describe" shows them. It is written by `make generate`.
//
//go:embed pbft.binpb
var descriptors []byte

// describeGRPC returns the descriptors for reflection. Those of the well-known types and the health service come from
// the program's global registry.
func (s *Server) describeGRPC() (protodesc.Resolver, error) {
	if s.o.Methods == nil {
		return describeAll()
	}
	return newResolver(s.serves)
}

// describeAll builds its resolver only once, because all replicas of a process can share it.
var describeAll = sync.OnceValues(func() (protodesc.Resolver, error) {
	return newResolver(func(string) bool { return true })
})

// dropMethods removes the methods that are not served from a file's services. A comment finds its method by position,
// so the paths of the remaining ones change.
func dropMethods(file *descriptorpb.FileDescriptorProto, serves func(method string) bool) {
	const serviceField, methodField = 6, 2 // These are their numbers in descriptor.proto.

	type place struct{ service, method int32 }
	moved := map[place]int32{}
	for i, service := range file.GetService() {
		var kept []*descriptorpb.MethodDescriptorProto
		for j, method := range service.GetMethod() {
			if serves("/" + file.GetPackage() + "." + service.GetName() + "/" + method.GetName()) {
				moved[place{service: int32(i), method: int32(j)}] = int32(len(kept))
				kept = append(kept, method)
			}
		}
		service.Method = kept
	}

	info := file.GetSourceCodeInfo()
	info.Location = slices.DeleteFunc(info.GetLocation(), func(l *descriptorpb.SourceCodeInfo_Location) bool {
		path := l.GetPath()
		if len(path) < 4 || path[0] != serviceField || path[2] != methodField {
			return false
		}

		position, isKept := moved[place{service: path[1], method: path[3]}]
		path[3] = position
		return !isKept
	})
}

// newResolver links the files in descriptors with the files that they import, and with nothing else. Other packages in
// the program may register files that cannot be linked: etcd's API, for example, registers "kv.proto" but imports it
// under another path.
func newResolver(serves func(method string) bool) (protodesc.Resolver, error) {
	var set descriptorpb.FileDescriptorSet
	if err := proto.Unmarshal(descriptors, &set); err != nil {
		return nil, fmt.Errorf("descriptor set: %w; run make generate", err)
	}

	included := make(map[string]bool)
	for _, file := range set.GetFile() {
		included[file.GetName()] = true
		dropMethods(file, serves)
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

// serveOpenAPI describes the routes that the server offers.
func (h *httpHandler) serveOpenAPI(w http.ResponseWriter, _ *http.Request) {
	writeBody(w, http.StatusOK, h.description())
}

// describe returns the description in OpenAPI's format, without the routes that the server does not offer.
func (h *httpHandler) describe() []byte {
	if h.s.o.Methods == nil {
		return docs.OpenAPI()
	}

	// None of this can fail, because the description is generated and embedded.
	var description, paths map[string]json.RawMessage
	_ = json.Unmarshal(docs.OpenAPI(), &description)
	_ = json.Unmarshal(description["paths"], &paths)

	maps.DeleteFunc(paths, func(path string, _ json.RawMessage) bool { return !h.s.serves(h.routes[path].rpc) })
	description["paths"], _ = json.Marshal(paths)
	delete(description, "tags") // They would list services without routes.

	text, _ := json.MarshalIndent(description, "", "  ")
	return append(text, '\n')
}
