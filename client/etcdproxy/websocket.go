package etcdproxy

import (
	"bytes"
	"io"
	"net/http"
	"time"

	"github.com/gorilla/websocket"
)

// A socket presents a WebSocket to the JSON handlers as a request body and a response writer. Unlike the library that
// etcd uses for this, it does not buffer messages, so the limits on bodies apply.
type socket struct {
	conn     *websocket.Conn
	requests io.ReadCloser
}

// upgrade opens a WebSocket, and arranges for gone to be called when it is closed. Unless duplex is set, the body ends
// with the first message.
func upgrade(w http.ResponseWriter, r *http.Request, duplex bool, gone func()) (*socket, error) {
	upgrader := websocket.Upgrader{Subprotocols: []string{bearer}}
	conn, err := upgrader.Upgrade(w, r, nil)
	if err != nil {
		return nil, err
	}

	requests, body := io.Pipe()
	go func() {
		defer gone()
		copyMessages(body, conn, duplex)
	}()
	return &socket{conn: conn, requests: requests}, nil
}

// copyMessages copies the messages of a WebSocket to a request's body. It goes on reading after the body has ended,
// because only a read shows that the caller has closed the socket.
func copyMessages(body *io.PipeWriter, conn *websocket.Conn, duplex bool) {
	for {
		_, message, err := conn.NextReader()
		if err != nil {
			body.CloseWithError(io.EOF)
			return
		}

		if _, err := io.Copy(body, message); err != nil || !duplex {
			body.CloseWithError(err)
		}
	}
}

func (*socket) Header() http.Header { return http.Header{} }
func (*socket) WriteHeader(int)     {}
func (*socket) Flush()              {}

func (s *socket) SetReadDeadline(t time.Time) error { return s.conn.NetConn().SetReadDeadline(t) }

// Write sends a response as one message. The handlers write the newline between two responses separately.
func (s *socket) Write(b []byte) (n int, err error) {
	if len(bytes.TrimSpace(b)) > 0 {
		err = s.conn.WriteMessage(websocket.TextMessage, b)
	}
	return len(b), err
}

func (s *socket) close() {
	// Nothing can be done about an error.
	_ = s.requests.Close()
	_ = s.conn.Close()
}
