package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// runAt runs a command against endpoints without a terminal, and returns all that it prints.
func runAt(t *testing.T, endpoints, command string) (code int, out string) {
	var text strings.Builder
	args := append(strings.Fields(command), "--endpoint", endpoints)
	code = run(t.Context(), args, streams{in: strings.NewReader(""), out: &text, err: &text}, noEnv)
	return code, text.String()
}

// wantLines checks that each pattern matches a whole line of out.
func wantLines(t *testing.T, out string, patterns ...string) {
	t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)^" + pattern + "$").MatchString(out) {
			t.Errorf("no line matches %q:\n%s", pattern, out)
		}
	}
}

func TestVersionNamesTheRelease(t *testing.T) {
	t.Parallel()
	if _, out, _ := try(t, noEnv, "--version"); out != "bucketdb "+formats.Release+"\n" {
		t.Errorf("--version prints %q", out)
	}
	_, out, _ := try(t, noEnv, "version")
	wantLines(t, out, "bucketdb "+formats.Release, "commit +.+", fmt.Sprintf("revision %d .*", formats.Revision))
}

func TestCommandsSendTheirRelease(t *testing.T) {
	t.Parallel()
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = json.NewEncoder(w).Encode(api.Cluster{Version: r.UserAgent()})
	}))
	defer srv.Close()
	wantRun(t, srv.URL, "cluster status", exitOK, "version +bucketdb/"+formats.Release)
}
