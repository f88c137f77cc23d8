package gateway

import (
	"context"
	"crypto/ed25519"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/auth"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// Backend is what the gateway needs from its replica. All methods are safe for concurrent use.
type Backend interface {
	Member
	Selector

	// Info returns the replica's view, epoch and limits. It is cheap.
	Info() wire.ServerInfo
	// Ready returns nil while the replica is ordering requests. Otherwise it returns the reason why it is not.
	Ready() error
	// Accepts returns nil if it is worthwhile for calls to wait for their outcome at this replica. Unlike Ready, it keeps
	// returning nil during a short view change and during faults that the other replicas tolerate.
	Accepts() error

	// Submit queues a group whose encoding ParseGroup has checked. If it returns OK,
	// admitted is called once with the core's decision; it runs on the replica's event
	// loop and must not block. If the inbox is full, Submit returns another reason and
	// admitted is not called.
	Submit(g request.GroupView, src consensus.Source, admitted func(consensus.Reason)) consensus.Reason
	// RelayAll sends a group to every replica, so that each one starts its timer for the group.
	RelayAll(g request.GroupView)
	// FetchReplies asks every replica, including this one, for the outcome of a
	// request. Session 0 means any session. Replies arrive through Server.DeliverReply.
	FetchReplies(client string, session, number uint64)

	// Lookup returns this replica's own answer to FetchReplies. realSession is the
	// session under which the request was executed.
	Lookup(ctx context.Context, client string,
		session, number uint64) (view, realSession uint64, r request.Result, err error)
	// AnswerReads evaluates read-only operations without ordering them. It calls answer once for each operation, with this
	// replica's own result and its epoch, or with ok set to false if the operation must be ordered instead. asker is the
	// replica whose clients are waiting, and owner the name that is charged. AnswerReads retains ops and does not block.
	// answer must neither block nor retain the result.
	AnswerReads(asker int, owner string, ops [][]byte, answer func(i int, epoch uint64, result []byte, ok bool))
	// ClientInfo returns the lowest open number of a client, its highest executed
	// number plus one, and the last executed sequence number.
	ClientInfo(ctx context.Context, client string) (low, next, lastExecuted uint64, err error)
	// Receipt returns the receipt for a request, signed by this replica. The receipt is nil unless the request was
	// executed. A search of the history takes its turns under the caller's name.
	Receipt(ctx context.Context, caller, client string, number uint64) (*pbftv1.Receipt, request.Result, error)

	// Configuration returns the configurations of the current epoch and the next one.
	Configuration(ctx context.Context) (*pbftv1.GetConfigurationResponse, error)

	// Status, Log and Dump answer the admin service.
	Status(ctx context.Context) (*pbftv1.GetStatusResponse, error)
	Log(ctx context.Context, from uint64, limit int) (*pbftv1.ListLogResponse, error)
	Dump(ctx context.Context, from uint64, limitBytes int) (*pbftv1.DumpResponse, error)

	// PrepareBackup requests a checkpoint at sequence number n, or the next one, and reports the replica's progress.
	PrepareBackup(ctx context.Context, n uint64) (*pbftv1.PrepareBackupResponse, error)
	// ReadBackup passes the backup of a stable checkpoint at or above n to send, one part at a time. A part is valid only
	// until send returns. The caller understands all formats up to the given one.
	ReadBackup(ctx context.Context, n uint64, format uint32, send func(part []byte) error) error

	// Draft calls done once with this replica's answer, and charges the work to the replica asker. Neither may block.
	Draft(asker int, q *message.FetchSignature, done func(*Draft))

	// Complain reports to the core that a client asks for a view change.
	Complain()
}

// Options configure a Server.
type Options struct {
	Config  *config.Config
	Index   int          // Index is the index of this replica.
	Logger  *slog.Logger // Logger may be nil, which discards the log.
	Version string       // Version is the program's version, which /healthz reports.

	// Key is this replica's key. The port serves TLS if it is set, and plaintext if it is nil. Certificate and
	// CertificateKey optionally name the PEM files of another certificate, for browsers and for clients that dial the
	// replica under a name other than its host.
	Key                         ed25519.PrivateKey
	Certificate, CertificateKey string

	// WebOrigins lists the origins of other sites whose pages may call the JSON API.
	WebOrigins []string

	// Auth holds the access rights of clients. It is nil if clients have no keys.
	Auth *auth.Auth

	// Send queues a message for the Receive or ReceiveReads method of another replica's gateway, and reports whether there
	// is a link to that replica. It must not block. It is nil if there are no other replicas to ask.
	Send func(to int, m message.Message) bool

	// ReplicasInProcess is the number of replicas in this process, which share its file descriptors. Zero means one.
	ReplicasInProcess int

	// Metrics are the replica's own metrics for /metrics, or nil. They must be safe for
	// concurrent use, and are not collected before Serve.
	Metrics prometheus.Collector
}
