package server

import (
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestCheckListen(t *testing.T) {
	t.Parallel()
	for addr, ok := range map[string]bool{"127.0.0.1:1": true, "[::1]:1": true, "localhost:1": true, "127.9.9.9:1": true,
		"0.0.0.0:1": false, ":1": false, "[::]:1": false, "10.0.0.1:1": false, "example.com:1": false} {
		err := CheckListen(addr, false)
		if ok != (err == nil) {
			t.Errorf("%s: %v", addr, err)
		}
		if err != nil && !(strings.Contains(err.Error(), "--allow-anonymous") && strings.Contains(err.Error(), "credentials")) {
			t.Errorf("%s: both ways out are not named: %v", addr, err)
		}
		if err := CheckListen(addr, true); err != nil {
			t.Errorf("%s, allowed: %v", addr, err)
		}
	}
	if err := CheckListen("nonsense", true); !object.IsKind(err, object.KindInvalid) {
		t.Errorf("nonsense: %v", err)
	}
}
