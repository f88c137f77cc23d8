package api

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

func TestTheHostThatIsCalledIsOnTheList(t *testing.T) {
	list := hosts{"hooks.mysite.example": true, "localhost": true}
	for raw, allowed := range map[string]bool{
		"http://HOOKS.MySite.example/reply":      true,
		"http://hooks.mys\u0130te.example/reply": false, // This would call hooks.xn--mysite-syd.example.
		"http://hooks.mys%C4%B0te.example/reply": false,
		"http://hoo\u212as.mysite.example/reply": false,
	} {
		if _, err := list.parse("reply_url", raw); (err == nil) != allowed {
			t.Errorf("%s: got %v, want an error only for hosts that are not on the list", raw, err)
		}
	}
}
