package rules

// This file holds the texts that have been in use since version 1 or earlier. They must never be reworded.

// The results of administrative requests.
const (
	Granted     Text = "granted"
	Revoked     Text = "revoked"
	EpochBegins Text = "epoch %d begins after batch %d"
	refused     Text = "ERROR %s"
)

// The reasons for refusing a grant or a revocation.
const (
	NothingGranted Text = "the name %q has no rights to revoke"
	KeyTaken       Text = "this key already belongs to %q: revoke that name first, or use a different key"
	TooManyIDs     Text = "cannot grant %d client ids to %q: max_clients allows %d for all names together, and only %d are left"
)

// The reasons for refusing a change that conflicts with the state of the cluster.
const (
	ChangedMeanwhile  Text = "the configuration has changed since this request was made: review it and try again"
	CannotChange      Text = "this cluster cannot change its configuration"
	TooFewVotes       Text = "the change would leave %d voting replicas, but at least 4 must remain, and a single replica cannot change its configuration"
	FewerReplicas     Text = "the change lists %d replicas, but must list at least %d, because a removed replica keeps its index"
	ClientWindowFixed Text = "client_window must remain %d, because the stored state depends on it"
	SigningFixed      Text = "client_auth cannot change while the cluster runs"
	BatchBytesLowered Text = "max_batch_bytes cannot be lowered from %d while the cluster runs, because requests of that size may be waiting"
	MaxClientsInUse   Text = "max_clients cannot be %d, because %d client ids are in use or reserved"
	BoundaryFixed     Text = "the next epoch begins after batch %d, which is not a multiple of the new ckpt_interval %d: try again once it has begun"
	stateMachineFixed Text = "state_machine must remain %q"
	clientAuthFixed   Text = "client_auth must remain %q while the cluster runs: to change it, stop the cluster and seal its state"
	epochFixed        Text = "the setting epoch must remain %d, because only sealing changes it"
)

// The reasons for refusing settings that cannot be decoded.
const (
	settingsShort Text = "settings: canonical bytes end early: %d bytes left where %d are needed"
	settingsLong  Text = "settings: canonical bytes: %d bytes too many"
	nameTwice     Text = "settings: a name stands there twice"
)

// The reasons for refusing a change that version 0 does not have.
const (
	VersionLowered   Text = "%s cannot be lowered from %d to %d"
	TooManyReplaced  Text = "only one voting replica may be removed or get a new key in each epoch, but this change would make it %d: change them one at a time"
	SettingsTooLarge Text = "the settings must be at most %d bytes long, got %d"
	Malformed        Text = "the settings are not a well-formed list of distinct names and their values"
)

// Problems with a single value.
const (
	missingSetting Text = "the setting %s is missing"
	unknownSetting Text = "the setting %q is unknown to version 1 of the rules"
	invalidKey     Text = "%s must be a valid Ed25519 public key, written as 60 characters that begin with MCowBQYDK2VwAyEA"
	mustBe         Text = "%s must be %s, got %q"

	shortened        Text = "%s..."
	aNumber          Text = "a whole number between %d and %d"
	aMultiple        Text = "a multiple of %d between %d and %d"
	aSize            Text = "a size between %s and %s, written in the largest of the units GiB, MiB and KiB that divides it"
	aName            Text = "a name of 1 to 64 letters, digits, '_', '-' and '.' that begins with a letter"
	anAuthentication Text = "none or signature"
	aHost            Text = "a lower-case host name or a canonical IP address that others can dial, with at most an interface name as its zone"
)

// Problems with combinations of values.
const (
	tooFewReplicas       Text = "a cluster needs at least 4 replicas to tolerate a fault, got %d"
	sharedPort           Text = "%s and %s both use port %d on %s"
	sharedKey            Text = "%s and %s are the same, but every replica needs its own key"
	adminsNeedSignatures Text = "admins can only be set if client_auth is signature"
	signaturesNeedKeys   Text = "client_auth signature requires replicas with keys and at least one key in admins"
	quorumExceeds        Text = "admin_quorum must be at most the number of distinct keys in admins, which is %d, got %d"
	noRoomForClients     Text = "max_clients must be greater than the %d client ids that are reserved for administrators, got %d"
	windowExceeds        Text = "ckpt_interval times window_checkpoints must be at most %d with %d replicas, got %d"
	resultExceeds        Text = "max_cached_result must be at most reply_bytes (%s), got %s"
	batchesExceed        Text = "window_bytes must be at least %s to hold two checkpoint intervals of full batches, got %s: raise it, or lower ckpt_interval or max_batch_bytes"
)

// The results of proposals. Waiting is returned as a refusal, so that programs that do not know about proposals do
// not mistake it for success.
const (
	Waiting   Text = "proposal %s has not taken effect yet: it has %d of the %d approvals that it needs"
	Withdrawn Text = "withdrawn"

	NotAnAdmin       Text = "this request needs a key that is listed under admins"
	NoProposal       Text = "there is no proposal %s"
	AlreadyEnacted   Text = "proposal %s has already taken effect"
	AlreadyWithdrawn Text = "proposal %s was withdrawn by its author"
	AlreadyExpired   Text = "proposal %s has expired: make a new one"
	AlreadyVoid      Text = "proposal %s is void, because what it was based on has changed: make a new one"
	NotTheAuthor     Text = "only its author can withdraw proposal %s"
	TooManyProposals Text = "an administrator may have %d open proposals with %d bytes in all, and this one would make it %d with %d bytes: withdraw one first"
)

// The reasons for refusing a request from a holder of the admin right while admin_quorum is above 1.
const (
	NotManaged    Text = "the name %q was not granted by %q, so only the administrators can change it"
	NameProposed  Text = "an open proposal concerns the name %q or its key: choose another one, or wait until the proposal is decided"
	AdminRight    Text = "only the administrators can grant the right admin"
	QuotaExceeded Text = "cannot grant %d client ids to %q: the names that %q manages may have %d in all, and only %d are left"
)
