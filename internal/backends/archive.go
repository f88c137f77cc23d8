package backends

// An Archive is a backend that serves its history for backups and receipts.
type Archive interface{}
