package rules

import (
	"cmp"
	"errors"
	"strconv"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/rules/v0"
)

// KeysSince is the first version of the rules in which a write can have an idempotency key.
const KeysSince = 7

// ErrNoKeys refuses such a write under earlier rules. It never becomes a result.
var ErrNoKeys = errors.New(`idempotency keys need rules_version 7, which an administrator can set with ` +
	`"pbft member set rules_version=7"; a cluster without administrators needs a seal (see docs/upgrade.md)`)

// These are the names, the defaults and the bounds of the settings for idempotency keys.
const (
	KeyRetentionName    = "idempotency_retention"
	DefaultKeyRetention = 24 * time.Hour
	MinKeyRetention     = time.Second
	MaxKeyRetention     = 366 * 24 * time.Hour

	KeyMemoryName    = "idempotency_memory"
	DefaultKeyMemory = 256 * mib
	MinKeyMemory     = 4 * kib
	MaxKeyMemory     = 64 * gib
)

// These are the bounds of KeyLimits.Grace. The lower one exceeds the seconds by which a faulty primary can shift a
// batch's time under the default timeouts.
const (
	MinKeyGrace = 10 * time.Second
	maxKeyGrace = 10 * time.Minute
)

// KeyReprieve is how long the keys from before a gap in service last after it, whatever their retention.
const KeyReprieve = 10 * time.Minute

// KeyLimits holds the settings for idempotency keys. A field that is zero has its default.
type KeyLimits struct {
	Retention time.Duration // Retention is how long a key is remembered, in whole seconds.
	Memory    int           // Memory is the number of bytes that all keys may take up.
}

// WithDefaults returns l with the defaults filled in.
func (l KeyLimits) WithDefaults() KeyLimits {
	return KeyLimits{Retention: cmp.Or(l.Retention, DefaultKeyRetention), Memory: cmp.Or(l.Memory, DefaultKeyMemory)}
}

// Grace returns the least time for which a key is kept beyond its retention. An attempt has that long to be ordered.
func (l KeyLimits) Grace() time.Duration {
	return min(max(l.WithDefaults().Retention/32, MinKeyGrace), maxKeyGrace)
}

// all returns both settings in canonical form and order.
func (l KeyLimits) all() []Value {
	l = l.WithDefaults()
	return []Value{
		{KeyRetentionName, strconv.FormatInt(int64(l.Retention/time.Second), 10)},
		{KeyMemoryName, v0.SizeText(int64(l.Memory))},
	}
}

// Values returns the settings that differ from their defaults. The others are left out, so that the clients of earlier
// releases can read the settings of a cluster that has changed neither.
func (l KeyLimits) Values() (values []Value) {
	defaults := KeyLimits{}.all()
	for i, v := range l.all() {
		if v != defaults[i] {
			values = append(values, v)
		}
	}
	return values
}

// Omitted returns the values of the settings that are left out while they have their defaults.
func Omitted() map[string]string {
	values := map[string]string{AdminQuorumName: "1", RulesVersionName: "0", AppVersionName: "0"}
	values[OwnSpacesName] = OwnSpacesOff
	for _, v := range (KeyLimits{}).all() {
		values[v.Name] = v.Value
	}
	return values
}

// keyLimits takes the settings for idempotency keys, if the reader knows them.
func (r *strictReader) keyLimits() (l KeyLimits) {
	if r.knowsKeys && r.has(KeyRetentionName) {
		l.Retention = time.Duration(r.number(KeyRetentionName, int64(MaxKeyRetention/time.Second))) * time.Second
	}
	if r.knowsKeys && r.has(KeyMemoryName) {
		r.field(field{KeyMemoryName, size{MinKeyMemory, MaxKeyMemory, &l.Memory}})
	}
	return l
}

// RefuseKeyLimits returns the error with which versions 1 to 6 refuse settings for idempotency keys, and nil for all
// other settings. inForce is the version that decides.
func RefuseKeyLimits(inForce uint64, settings []byte) error {
	values := ValuesOf(settings)
	r := newStrictReader(values)
	named := r.has(KeyRetentionName) || r.has(KeyMemoryName)
	if inForce >= KeysSince || !hasVersions(values) || !named {
		return nil
	}

	r.knowsKeys = false
	r.knowsOwnSpaces = false
	_, err := r.settings()
	return err
}
