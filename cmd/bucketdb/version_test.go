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

// A node of 0.3.0 passes on what its peers report, and has no version for a silent one.
func TestOldNodesAreShownByVersionNumber(t *testing.T) {
	t.Parallel()
	srv := newFakeNode(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if agent := r.UserAgent(); agent != "bucketdb/"+formats.Release {
			t.Errorf("the user agent is %q", agent)
		}
		_ = json.NewEncoder(w).Encode(api.Cluster{Node: "n1", Version: "(devel)", Nodes: []api.ClusterNode{
			{ID: "n1", State: "up", Reachable: true, MaxProtocol: 22, Version: "(devel)"},
			{ID: "n2", State: "up", Reachable: true, MaxProtocol: 12, Version: "v0.0.0-20260101000000-0123456789ab"},
			{ID: "n3", State: "up", MaxProtocol: 22},
			{ID: "n4", State: "up", Reachable: true, MaxProtocol: 23, Version: "0.4.1"},
			{ID: "n5", State: "up", MaxProtocol: 23},
			{ID: "n6", State: "removed", MaxProtocol: 22},
		}})
	}))
	defer srv.Close()
	_, out := runAt(t, srv.URL, "cluster nodes")
	wantLines(t, out, `n1 .* 0\.3\.0 +-`, `n2 .* 0\.2\.0 +-`, `n3 .* 0\.3\.0 +-`, `n4 .* 0\.4\.1 +-`, `n5 .* 0\.4\.0 +-`, `n6 .* - +- +-`)
	_, out = runAt(t, srv.URL, "cluster status")
	wantLines(t, out, `version +0\.3\.0`)
}
