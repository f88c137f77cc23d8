package wire

// A hand-written codec needs each field number twice, to encode and to decode, so those numbers are named here. A
// description for a protobuf.Coder serves both directions, and states each number beside its field.

// These are fields of SessionRequest and SessionResponse.
const (
	fieldInfo     = 1 // only in a response
	fieldGroups   = 2 // only in a request
	fieldBlocks   = 2 // only in a response
	fieldReads    = 5
	fieldVouchers = 6 // only in a response
	fieldRollCall = 6 // only in a request
)

// These are the fields of a Group.
const (
	fieldGroupHandle    = 1
	fieldGroupRequests  = 2
	fieldGroupSignature = 3
	fieldGroupAlone     = 4
	fieldGroupRetry     = 5
)

// These are the fields of a Request.
const (
	fieldRequestNumber     = 1
	fieldRequestKind       = 2
	fieldRequestOp         = 3
	fieldRequestClientTime = 4
	fieldRequestReplyURL   = 5
)

// These are the fields of a Block.
const (
	fieldBlockHandle  = 1
	fieldBlockN       = 2
	fieldBlockView    = 3
	fieldBlockDigest  = 4
	fieldBlockResults = 5
)

// These are the fields of a Result.
const (
	fieldResultN         = 1
	fieldResultNumber    = 2
	fieldResultStatus    = 3
	fieldResultValue     = 4
	fieldResultTombstone = 5
)

// These are the fields of a ReadQuery.
const (
	fieldQueryHandle  = 1
	fieldQueryID      = 2
	fieldQueryOp      = 3
	fieldQueryDigest  = 4
	fieldQueryVouched = 5
	fieldQueryPinned  = 6
	fieldQueryAt      = 7
)

// These are the fields of a ReadAnswer.
const (
	fieldAnswerHandle  = 1
	fieldAnswerID      = 2
	fieldAnswerEpoch   = 3
	fieldAnswerDigest  = 4
	fieldAnswerResult  = 5
	fieldAnswerOrder   = 6
	fieldAnswerN       = 7
	fieldAnswerPinned  = 8
	fieldAnswerUnknown = 9
	fieldAnswerDenied  = 10
	fieldAnswerBusy    = 11
)

// These are the fields of a Voucher.
const (
	fieldVoucherHandle  = 1
	fieldVoucherReplica = 2
	fieldVoucherN       = 3
	fieldVoucherRead    = 4
	fieldVoucherEpoch   = 5
	fieldVoucherDigest  = 6
	fieldVoucherMAC     = 7
	fieldVoucherView    = 8
)

// fieldPageEntries is the field of a FollowResponse that holds the entries.
const fieldPageEntries = 1
