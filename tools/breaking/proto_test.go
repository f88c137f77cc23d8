package main

import (
	"encoding/json"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/types/descriptorpb"
)

const descriptors = `file {
	package: "pbft.v1"
	message_type {
		name: "Hello" field { name: "peer_id" number: 2 } oneof_decl { name: "kind" }
		enum_type { name: "Mood" value { name: "MOOD_CALM" number: 1 } }
	}
	service { name: "PeerService" method { name: "Greet" } }
}`

func TestAnObjectionOfBufGetsTheNameFromTheRelease(t *testing.T) {
	var set descriptorpb.FileDescriptorSet
	if err := prototext.Unmarshal([]byte(descriptors), &set); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct{ sentence, want string }{
		{`Previously present field "2" with name "peer_id" on message "Hello" was deleted.`, "pbft.v1.Hello.peer_id"},
		{`Field "2" with name "id" on message "Hello" changed option "json_name" from "a" to "b".`, "pbft.v1.Hello.peer_id"},
		{`Previously present oneof "kind" on message "Hello" was deleted.`, "pbft.v1.Hello.kind"},
		{`Previously present enum value "1" on enum "Mood" was deleted.`, "pbft.v1.Hello.Mood.MOOD_CALM"},
		{`Previously present RPC "Greet" on service "PeerService" was deleted.`, "pbft.v1.PeerService.Greet"},
		{`Previously present enum "Hello.Mood" was deleted from file.`, "pbft.v1.Hello.Mood"},
		{`Previously present file "pbft/v1/old.proto" was deleted.`, "pbft/v1/old.proto"},
		{`Something new is wrong.`, "pbft/v1/peer.proto"},
	} {
		line, err := json.Marshal(map[string]string{"path": "proto/pbft/v1/peer.proto", "message": c.sentence})
		if err != nil {
			t.Fatal(err)
		}
		if found, err := readReport(string(line), indexProto(&set)); err != nil || namesOf(found) != c.want {
			t.Errorf("%s: got %v (%v), want %s", c.sentence, found, err, c.want)
		}
	}
}

func TestFilesThatDoNotCompileCannotBeListed(t *testing.T) {
	if found, err := readReport(`{"path":"a.proto","type":"COMPILE","message":"syntax error"}`, nil); err == nil {
		t.Errorf("got the breaks %v, want an error", found)
	}
}

func TestAnElementCoversTheGoNamesThatAreGeneratedFromIt(t *testing.T) {
	for _, c := range []struct {
		goName, element string
		want            bool
	}{
		{"pbftv1.Hello.GetPeerId", "pbft.v1.Hello.peer_id", true},
		{"pbftv1.Hello_PeerId", "pbft.v1.Hello.peer_id", true},
		{"pbftv1.Hello_MOOD_CALM", "pbft.v1.Hello.Mood.MOOD_CALM", true},
		{"pbftv1.UnimplementedPeerServiceServer.Greet", "pbft.v1.PeerService.Greet", true},
		{"pbftv1.NewPeerServiceClient", "pbft.v1.PeerService", true},
		{"pbftv1.Hello.GetView", "pbft.v1.Hello.peer_id", false},
		{"pbftv1.Status.PeerId", "pbft.v1.Hello.peer_id", false},
		{"config.Hello.PeerId", "pbft.v1.Hello.peer_id", false},
		{"pbftv1.Hello.PeerId", "Hello", false},
	} {
		if got := isGeneratedFrom(c.goName, c.element); got != c.want {
			t.Errorf("%s covers %s: got %t, want %t", c.element, c.goName, got, c.want)
		}
	}
}
