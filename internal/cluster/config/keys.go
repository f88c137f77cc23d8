package config

import (
	"time"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// key describes a single-valued key of the file. One table of keys is used to read, validate, compare and print
// configurations.
type key struct {
	name         string // "a.b" stands for the key b in the mapping a
	defaultValue string // the default, as it would be written in the file
	agreed       bool   // whether all replicas must agree on the value
	kind         kind
	note         string // the description shown in the printed configuration
}

// kind reads and prints one field of a Config.
type kind interface {
	// read sets the field. If the value is invalid, it returns a requirement that describes the valid values.
	read(v scalar) error
	// text returns the field as written in a file.
	text() string
}

const (
	kib = 1 << 10
	mib = 1 << 20
	gib = 1 << 30
	tib = 1 << 40
)

// minBatchBytes is the lowest allowed limit on the size of a batch. The largest group must fit into a batch, because
// groups are never split.
const minBatchBytes = request.MaxGroupBytes + requestOverhead

// MaxTimeout is the upper limit of the view change timeout's exponential backoff
// (T_max).
const MaxTimeout = time.Minute

// keysOf returns the table of keys, bound to the fields of c.
func keysOf(c *Config) []key { return append(behaviourKeys(c), sizeKeys(c)...) }

func behaviourKeys(c *Config) []key {
	const yes, no, short = true, false, 10 * time.Millisecond
	return []key{
		{"state_machine", "log", yes, name{word{&c.StateMachine}},
			"application: log, kv, etcd, program, or the name of your own"},
		{"client_auth", NoAuth, yes, choice{allowed: []string{NoAuth, Signature}, word: word{&c.ClientAuth}},
			"who may send requests: everyone, or clients with granted rights"},
		{rules.RulesVersionName, "0", yes, version{&c.RulesVersion}, "version of the service's execution rules"},
		{rules.AppVersionName, "0", yes, version{&c.AppVersion}, "version of the application's rules"},
		{rules.AdminQuorumName, "1", yes, integer{low: 1, high: maxAdmins, step: 1, field: &c.AdminQuorum},
			"number of administrators who must approve a change or a grant"},
		{rules.OrganisationsName, "", yes, owners{word{&c.Organisations}}, "the members of each organisation"},
		{"cluster_state", NewCluster, no, choice{allowed: []string{NewCluster, Existing}, word: word{&c.ClusterState}},
			"if set to existing, the cluster cannot be founded from this file, even if it has no keys"},
		{"durability", Disk, no, choice{allowed: []string{Disk, Memory}, word: word{&c.Durability}},
			"where votes and state are kept; they survive a restart only on disk"},
		{keyDataDir, "data", no, path{word{&c.DataDir}}, "data directory; replica i uses its subdirectory i"},
		{keyListen, "", no, address{word{&c.Listen}}, "address to listen on; if empty, the replica's host"},
		{keyReplyPolicy, ReplyLoopback, no, choice{allowed: []string{ReplyLoopback, ReplyListed}, word: word{&c.ReplyPolicy}},
			"whether a cluster without keys on loopback addresses may post replies to unlisted ones"},
		{"history_keep", "1 GiB", no, sizeOrAll{size{low: mib, high: tib, field: &c.HistoryKeep}},
			"total size of the executed batches kept on disk; all means no limit"},
		{keyLogEntries, KeepEntries, no, choice{allowed: []string{KeepEntries, DeleteOldest}, word: word{&c.LogEntries}},
			"whether the application log keeps all its entries, or loses those that exceed history_keep"},
		{"loss%", "0", no, percent{low: 0, high: 100, field: &c.LossPercent},
			"percentage of messages between replicas that is dropped, for tests"},
		{"retry_times_before_view_change", "2", no,
			integer{low: 1, high: 1000, step: 1, field: &c.RetryTimesBeforeViewChange},
			"failed attempts before the original client complains about the primary"},
		{"sync_interval", "0.5", no, seconds{low: short, high: time.Hour, field: &c.SyncInterval},
			"seconds between two status messages of an idle replica"},
		{"misc.network_timeout", "5", no, seconds{low: short, high: time.Hour, field: &c.NetworkTimeout},
			"timeout of an HTTP call in seconds"},
		{"view_change_timeout", "2", no, seconds{low: 10 * short, high: MaxTimeout, field: &c.ViewChangeTimeout},
			"seconds without progress before the primary is replaced"},
		{"primary_term", "0", no, seconds{low: 0, high: time.Hour, field: &c.PrimaryTerm},
			"seconds after which even a correct primary hands over to the next replica; 0 means never"},
		{"early_commit", "on", no, optOut{&c.ClassicCommit},
			"whether to execute a batch as soon as all replicas have accepted it, without waiting for the commit phase"},
		{"client_retry", "1", no, seconds{low: short, high: time.Hour, field: &c.ClientRetry},
			"minimum time without an answer before a request is sent to every replica, in seconds"},
		{"max_drift", "5", no, seconds{low: short, high: time.Hour, field: &c.MaxDrift},
			"largest accepted difference from the primary's clock, in seconds"},
	}
}

func sizeKeys(c *Config) []key {
	const yes, no = true, false
	return []key{
		{"ckpt_interval", "128", yes, integer{low: 1, high: 4096, step: 1, field: &c.CheckpointInterval},
			"batches between checkpoints"},
		{"window_checkpoints", "4", yes, integer{low: 2, high: 64, step: 1, field: &c.WindowCheckpoints},
			"size of the window, in checkpoint intervals"},
		{"pipeline", "32", no, integer{low: 1, high: 4096, step: 1, field: &c.Pipeline},
			"batches that a primary may have in flight"},
		{"depth", "1", no, integer{low: 1, high: 4096, step: 1, field: &c.Depth},
			"once this many batches are in flight, the primary proposes only full ones"},
		{"max_batch", "8192", yes, integer{low: request.MaxGroup, high: 1 << 20, step: 1, field: &c.MaxBatch},
			"maximum number of requests in a batch"},
		{"max_batch_bytes", "1 MiB", yes, size{low: minBatchBytes, high: 64 * mib, field: &c.MaxBatchBytes},
			"maximum size of a batch, and so of an operation"},
		{"window_bytes", "256 MiB", yes, size{low: 2 * minBatchBytes, high: 64 * gib, field: &c.WindowBytes},
			"size of all batches in the window"},

		{"client_window", "1024", yes, integer{low: 64, high: 1 << 16, step: 64, field: &c.ClientWindow},
			"requests that one client may have in flight"},
		{"reply_bytes", "64 KiB", yes, size{low: kib, high: 16 * mib, field: &c.ReplyBytes},
			"size of the results kept for each client's retries"},
		{"max_cached_result", "4 KiB", yes, size{low: 64, high: 16 * mib, field: &c.MaxCachedResult},
			"largest result kept for retries"},
		{"max_clients", "10000", yes, integer{low: 1, high: protocol.MaxClients, step: 1, field: &c.MaxClients},
			"number of clients whose used request numbers are remembered"},
		{"max_state_bytes", "1 GiB", yes, size{low: mib, high: tib, field: &c.MaxStateBytes},
			"size of the application's keys and values"},
		{rules.OwnSpacesName, rules.OwnSpacesOff, yes,
			sizeOrOff{size{low: rules.MinOwnQuota, high: rules.MaxOwnQuota, field: &c.OwnSpaces}},
			"quota of the space that each organisation gets at the founding, or when it joins"},
		{rules.KeyRetentionName, "86400", yes, retention{&c.IdempotencyRetention},
			"seconds for which an idempotency key is remembered"},
		{rules.KeyMemoryName, "256 MiB", yes,
			size{low: rules.MinKeyMemory, high: rules.MaxKeyMemory, field: &c.IdempotencyMemory},
			"memory for all idempotency keys"},
		{"max_pending", "20000", no, integer{low: request.MaxGroup, high: 10_000_000, step: 1, field: &c.MaxPending},
			"maximum number of requests waiting to be ordered"},
		{"max_pending_bytes", "64 MiB", no, size{low: minBatchBytes, high: 64 * gib, field: &c.MaxPendingBytes},
			"size of all requests waiting to be ordered"},
		{"client_pending_bytes", "4 MiB", no, size{low: minBatchBytes, high: 64 * gib, field: &c.ClientPendingBytes},
			"size of one client's waiting requests"},
		{"result_cache", "64 MiB", no, size{low: mib, high: tib, field: &c.ResultCache},
			"size of all clients' recent results kept in memory, for retries"},
		{"history_bytes", "64 MiB", no, size{low: mib, high: tib, field: &c.HistoryBytes},
			"size of the executed batches kept in memory"},
		{"status_budget", "1 MiB", no, size{low: minBatchBytes, high: gib, field: &c.StatusBudget},
			"bytes resent to one peer per sync_interval, or four times as many for old batches"},
	}
}

// defaults returns the configuration of an empty file.
func defaults() *Config {
	c := &Config{}
	for _, k := range keysOf(c) {
		_ = k.kind.read(scalar{text: k.defaultValue, raw: k.defaultValue}) // The tests check that every default is valid.
	}
	return c
}

// These constants name the keys that the code refers to directly: those that hold several values or a derived value,
// and those that are mentioned in errors about other keys.
const (
	keyNodes       = "nodes"
	keyClients     = "clients"
	keyMisc        = "misc"
	keyClusterID   = "cluster_id"
	keyFormerIDs   = "former_ids"
	keyReplyHosts  = "allow_reply_hosts"
	keyReplyPolicy = "reply_policy"
	keyPublicHosts = "public_hosts"
	keyAdmins      = "admins"
	keyEpoch       = "epoch"
	keySealed      = "sealed"
	keyListen      = "listen"
	keyDataDir     = "data_dir"
	keyLogEntries  = "log_entries"
)
