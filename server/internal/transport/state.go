package transport

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/wire/protobuf"
)

// This file describes the messages that transfer states and history, in the same way as messages.go does the others.

func fetchManifest(c *protobuf.Coder, m *message.FetchManifest) {
	protobuf.Int(c, 1, &m.N)
	c.Array(2, "digest", m.Digest[:])
}

func manifest(c *protobuf.Coder, m *message.Manifest) {
	s := &m.State
	protobuf.Int(c, 1, &s.Epoch)
	protobuf.Int(c, 2, &s.N)
	c.Array(3, "digest", s.AppRoot[:])
	c.Array(4, "digest", s.ClientsRoot[:])
	c.Array(5, "digest", s.HistoryRoot[:])
	protobuf.Int(c, 6, &s.HistorySize)
	protobuf.Int(c, 7, &s.LastTimeUS)
	c.Array(8, "digest", s.ConfigDigest[:])
	if protobuf.Has(c, 9, &s.NextConfigDigest) {
		c.Array(9, "digest", s.NextConfigDigest[:])
	}
	c.Bool(10, &m.Differences)
}

// component describes the field that has the number 2 in every message about a part of the state.
func component(c *protobuf.Coder, m *message.Component) {
	protobuf.Range(c, 2, "component", m, message.Application, message.Configuration)
}

func fetchNodes(c *protobuf.Coder, m *message.FetchNodes) {
	protobuf.Int(c, 1, &m.N)
	component(c, &m.Component)
	protobuf.Int(c, 3, &m.Level)
	indexes(c, 4, &m.Indexes)
	c.Bytes(5, &m.Prints)
	c.Limit("prints", len(m.Prints), sizeNodePrints)
}

func indexes(c *protobuf.Coder, num int, list *[]uint32) {
	protobuf.Numbers(c, num, protobuf.Varint, "indexes", list, message.MaxIndexes)
	c.Check(len(*list) > 0, "no indexes")
}

func nodes(c *protobuf.Coder, m *message.Nodes) {
	protobuf.Int(c, 1, &m.N)
	component(c, &m.Component)
	protobuf.Int(c, 3, &m.Level)
	protobuf.Messages(c, 4, "digests", &m.Digests, message.MaxNodes, digest)
	protobuf.Int(c, 5, &m.First)
	c.Bytes(6, &m.Same)
	c.Limit("same", len(m.Same), sizeNodeBitmap)
	protobuf.Numbers(c, 7, protobuf.Varint, "indexes", &m.Indexes, message.MaxIndexes)
}

func fetchPieces(c *protobuf.Coder, m *message.FetchPieces) {
	protobuf.Int(c, 1, &m.N)
	component(c, &m.Component)
	indexes(c, 3, &m.Indexes)
	protobuf.Int(c, 4, &m.Offset)
	c.Bytes(5, &m.Prints)
	c.Limit("prints", len(m.Prints), message.MaxPrints)
	protobuf.Int(c, 6, &m.Since)
}

func piece(c *protobuf.Coder, m *message.Piece) {
	protobuf.Int(c, 1, &m.N)
	component(c, &m.Component)
	protobuf.Int(c, 3, &m.Index)
	protobuf.Int(c, 4, &m.Offset)
	protobuf.Int(c, 5, &m.Size)
	c.Bytes(6, &m.Data)
	c.Limit("data", len(m.Data), message.MaxFragment)
	c.Bool(7, &m.Difference)
}

func fetchHistory(c *protobuf.Coder, m *message.FetchHistory) {
	protobuf.Range(c, 1, "subject", &m.Subject, message.HistoryHoldings, message.HistoryMarks)
	protobuf.Int(c, 2, &m.First)
	protobuf.Int(c, 3, &m.Last)
	protobuf.Int(c, 4, &m.Offset)
	if protobuf.Has(c, 5, &m.Digest) {
		c.Array(5, "digest", m.Digest[:])
	}
	c.Bool(6, &m.NoBodies)
}

func historyAnswer(c *protobuf.Coder, m *message.HistoryAnswer) {
	protobuf.Range(c, 1, "subject", &m.Subject, message.HistoryHoldings, message.HistoryMarks)
	protobuf.Int(c, 2, &m.Last)
	protobuf.Int(c, 3, &m.Offset)
	c.Bytes(4, &m.Data)
	c.Limit("data", len(m.Data), message.MaxHistory)
	c.Bool(5, &m.More)
}
