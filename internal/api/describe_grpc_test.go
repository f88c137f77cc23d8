package api

import (
	"strings"
	"testing"

	"go.uber.org/goleak"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	_ "google.golang.org/protobuf/types/known/timestamppb" // an example of a file that a program links in

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
)

// files lists the files in proto/ whose services reflection describes.
var files = []string{
	pbftv1.File_pbft_v1_access_proto.Path(),
	pbftv1.File_pbft_v1_admin_proto.Path(),
	pbftv1.File_pbft_v1_backup_proto.Path(),
	pbftv1.File_pbft_v1_client_proto.Path(),
	pbftv1.File_pbft_v1_compat_proto.Path(),
	pbftv1.File_pbft_v1_peer_proto.Path(),
	pbftv1.File_pbft_v1_types_proto.Path(),
}

func resolver(t *testing.T) protodesc.Resolver {
	t.Helper()
	r, err := describeAll()
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestEveryServiceAndCallHasItsComment(t *testing.T) {
	r := resolver(t)
	for _, path := range files {
		file, err := r.FindFileByPath(path)
		if err != nil {
			t.Fatal(err)
		}
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			wantComment(t, service)
			for j := range service.Methods().Len() {
				wantComment(t, service.Methods().Get(j))
			}
		}
	}
}

func wantComment(t *testing.T, d protoreflect.Descriptor) {
	t.Helper()
	comment := d.ParentFile().SourceLocations().ByDescriptor(d).LeadingComments
	if strings.TrimSpace(comment) == "" {
		t.Errorf("%s has no comment", d.FullName())
	}
}

func TestTheDescriptorSetMatchesTheGeneratedCode(t *testing.T) {
	r := resolver(t)
	for _, path := range files {
		generated, err := protoregistry.GlobalFiles.FindFileByPath(path)
		if err != nil {
			t.Fatal(err)
		}
		own, err := r.FindFileByPath(path)
		if err != nil {
			t.Fatal(err)
		}
		if !proto.Equal(bare(own), bare(generated)) {
			t.Errorf("%s differs from the generated code; run make generate\ngot  %v\nwant %v", path, bare(own), bare(generated))
		}
	}
}

// bare returns a file's descriptor without its comments.
func bare(file protoreflect.FileDescriptor) *descriptorpb.FileDescriptorProto {
	fd := protodesc.ToFileDescriptorProto(file)
	fd.SourceCodeInfo = nil
	return fd
}

func TestResolverFindsWhatIsLinked(t *testing.T) {
	r := resolver(t)
	for _, path := range []string{"google/protobuf/timestamp.proto", files[0]} {
		if _, err := r.FindFileByPath(path); err != nil {
			t.Errorf("%s: %v", path, err)
		}
	}
	for _, name := range []protoreflect.FullName{"google.protobuf.Timestamp", "pbft.v1.ClientService"} {
		if _, err := r.FindDescriptorByName(name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := r.FindFileByPath("no/such.proto"); err == nil {
		t.Error("found a file that does not exist")
	}
}

// TestMain registers a file whose import is missing from the global registry, as etcd's API does. Every test of this
// package therefore also checks that such a file does not keep the resolver from being built.
func TestMain(m *testing.M) {
	file, err := protodesc.FileOptions{AllowUnresolvable: true}.New(&descriptorpb.FileDescriptorProto{
		Name:       proto.String("foreign.proto"),
		Package:    proto.String("foreign"),
		Dependency: []string{"registered/under/another/path.proto"},
	}, protoregistry.GlobalFiles)
	if err != nil {
		panic(err)
	}
	if err := protoregistry.GlobalFiles.RegisterFile(file); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}
