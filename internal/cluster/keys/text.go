package keys

import "github.com/pbft-go/pbft/internal/base/files"

// DecodeText is files.DecodeText.
func DecodeText(file []byte) []byte { return files.DecodeText(file) }
