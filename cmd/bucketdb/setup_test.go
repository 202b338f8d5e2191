//go:build unix

package main

import (
	"encoding/json"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/token"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestSetupRefusesAWrongClockBeforeItUsesTheToken(t *testing.T) {
	node := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Error("the token was sent")
		}
		_ = json.NewEncoder(w).Encode(api.InvitationPreview{Time: time.Now().Add(2 * time.Hour)})
	}))
	defer node.Close()
	root := t.TempDir()
	newHome(t).want(exitFailure, "behind the cluster's", "setup", "--root", root, "--join", token.New(token.Join, []string{node.URL}, "").Text())
	if left, _ := os.ReadDir(root); len(left) > 0 {
		t.Errorf("setup has left %v", left)
	}
}
