package main

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// An interrupted rm -r removes no more directories.
func TestRemoveOfDirectoriesCanBeInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var deleted atomic.Int32
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodDelete {
			deleted.Add(1)
			cancel()
			return
		}
		page := api.ObjectList{}
		for _, key := range []api.Name{"d/a/", "d/b/", "d/c/"} {
			page.Objects = append(page.Objects, api.Object{Bucket: "box", Key: key})
		}
		if err := json.NewEncoder(w).Encode(page); err != nil {
			t.Error(err)
		}
	}))
	defer srv.Close()
	code := run(ctx, []string{"rm", "-r", "box/d", "--endpoint", srv.URL}, streams{in: strings.NewReader(""), out: io.Discard, err: io.Discard}, noEnv)
	if code == exitOK || deleted.Load() != 1 {
		t.Errorf("exit code %d after %d removals", code, deleted.Load())
	}
}
