package gateway

import (
	"strings"
	"testing"
)

func TestARefusedReplyURLIsQuotedWithoutItsCredentials(t *testing.T) {
	for _, raw := range []string{
		"http://anna:hunter2@localhost/reply",
		"http://hunter2@localhost/reply",
		"ftp://anna:hunter2@localhost/reply",
		"http://anna:hunter2 %@localhost/reply",
		"anna:hunter2@localhost/reply",
	} {
		if _, err := (hosts{}).parse("client_url", raw); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v", raw, err)
		}
	}
}
