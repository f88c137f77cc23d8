//go:build linux

package main

import (
	"context"
	"crypto/rand"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/net/websocket"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

//go:embed cometbft.toml
var cometSettings []byte

// comet is a cluster of CometBFT validators. They poll even while they are idle, which would slow the replicas down, so
// they are suspended between their loads.
type comet struct{ target }

func startComet(ctx context.Context, c *cluster.Cluster) (system, error) {
	if err := os.WriteFile(c.Path("tuned.toml"), cometSettings, 0o644); err != nil {
		return nil, err
	}
	line := fmt.Sprintf("testnet --home . --o . --config tuned.toml --v %d --starting-ip-address %s --p2p-port %d",
		replicas, c.Address(0), cluster.PeerPort)
	if _, err := c.Run(ctx, "cometbft", strings.Fields(line)...); err != nil {
		return nil, err
	}
	s := &comet{target{Endpoint: c.Endpoint(0)}}
	for i := range replicas {
		line = fmt.Sprintf("start --home node%d --rpc.laddr tcp://%s --p2p.laddr tcp://%s:%d",
			i, c.Endpoint(i), c.Address(i), cluster.PeerPort)
		if err := s.start(c, i, fmt.Sprint("node", i), c.Command("cometbft", strings.Fields(line)...)); err != nil {
			return nil, err
		}
	}
	return s, c.Await(ctx, func() error { // The validators are ready once they commit puts.
		_, err := s.measure(ctx, &load{shape: shape{InFlight: 1, Connections: 1, Comet: true}, Duration: askTimeout})
		return err
	})
}

func (c *comet) measure(ctx context.Context, l *load) (*figures, error) {
	for _, pid := range c.Processes {
		_ = syscall.Kill(pid, syscall.SIGCONT) // The load generator reports a process that has ended.
		defer func() { _ = syscall.Kill(pid, syscall.SIGSTOP) }()
	}
	return c.target.measure(ctx, l)
}

// A cometClient sends transactions to one validator, and looks for them in the blocks that it has executed. That spares
// the validator the subscription that broadcast_tx_commit would make for each of them.
type cometClient struct {
	conns   []*websocket.Conn // The last connection carries only the blocks.
	waiting sync.Map          // waiting maps each transaction in flight to a channel that is closed once it is executed.
}

func dialComet(endpoint string, connections int) (*cometClient, error) {
	c := &cometClient{}
	for range connections + 1 {
		conn, err := websocket.Dial("ws://"+endpoint+"/websocket", "", "http://"+endpoint)
		if err != nil {
			return nil, err
		}
		c.conns = append(c.conns, conn)
		go func() { log.Fatal(c.receive(conn)) }() // After an error, some puts would wait forever and distort the figures.
	}
	return c, call(c.conns[connections], "subscribe", "tm.event='NewBlockHeader'")
}

func call(conn *websocket.Conn, method string, params ...any) error {
	return websocket.JSON.Send(conn, map[string]any{"jsonrpc": "2.0", "id": 0, "method": method, "params": params})
}

// receive handles the messages on a connection until there is an error.
func (c *cometClient) receive(conn *websocket.Conn) (err error) {
	for in := json.NewDecoder(conn); err == nil; {
		var m struct {
			Error  any
			Result struct {
				Data struct {
					Value struct{ Header map[string]any }
				}
				Block struct{ Data struct{ Txs [][]byte } }
			}
		}
		err = in.Decode(&m)
		if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok && e.Field == "Result.Data" {
			err = nil // This only acknowledges a transaction, and has a string in that field.
		} else if m.Error != nil {
			err = fmt.Errorf("the validator answered %v", m.Error)
		} else if height, ok := m.Result.Data.Value.Header["height"]; ok {
			err = call(conn, "block", height)
		}
		for _, tx := range m.Result.Block.Data.Txs {
			if done, ok := c.waiting.LoadAndDelete(string(tx)); ok {
				close(done.(chan struct{}))
			}
		}
	}
	return err
}

// put stores a value. It randomises the beginning, because CometBFT refuses a transaction that it has seen before.
func (c *cometClient) put(ctx context.Context, conn int, key, value string) error {
	tx := key + "=" + (rand.Text() + value)[:len(value)]
	done := make(chan struct{})
	c.waiting.Store(tx, done)
	if err := call(c.conns[conn], "broadcast_tx_async", []byte(tx)); err != nil {
		return err
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
	return ctx.Err()
}
