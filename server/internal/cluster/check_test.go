package cluster

import (
	"context"
	"errors"
	"maps"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"go.yaml.in/yaml/v3"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// reentrantNode starts another check while it is being checked.
type reentrantNode struct {
	Node
	during func()
}

func (n reentrantNode) Check(context.Context) (*replication.CheckReport, error) {
	n.during()
	return nil, object.Errorf(object.KindCorrupt, "the check ran")
}

func TestOneCheckAtATime(t *testing.T) {
	t.Parallel()
	c, _ := gin.CreateTestContext(httptest.NewRecorder())
	c.Request = httptest.NewRequest("GET", "/cluster/check", nil)
	s := &Service{Closing: t.Context()}
	s.Node = reentrantNode{during: func() {
		if err := s.check(c); !object.IsKind(err, object.KindBusy) {
			t.Errorf("a concurrent check: %v", err)
		}
	}}
	for range 2 {
		if err := s.check(c); !object.IsKind(err, object.KindCorrupt) {
			t.Errorf("a check by itself: %v", err)
		}
	}
}

// TestOnlyPersistentProblemsAreReported feeds reports of passes over a store that changes.
func TestOnlyPersistentProblemsAreReported(t *testing.T) {
	t.Parallel()
	report := func(truncated map[replication.ProblemKind]int, texts ...string) replication.CheckReport {
		r := replication.CheckReport{Unlisted: truncated}
		for _, text := range texts {
			kind := replication.ProblemReferences
			switch word, _, _ := strings.Cut(text, " "); word {
			case "stray":
				kind = replication.ProblemStray
			case "differs":
				kind = replication.ProblemReplicas
			case "silent":
				kind = replication.ProblemUnchecked
			case "missing":
				kind = replication.ProblemMissing
			}
			r.Problems = append(r.Problems, replication.Problem{Kind: kind, Text: text})
		}
		return r
	}
	stray := map[replication.ProblemKind]int{replication.ProblemStray: 7}
	type passes []replication.CheckReport
	for name, tc := range map[string]struct {
		passes passes
		want   replication.CheckReport
	}{
		"sound":                             {passes{report(nil)}, report(nil)},
		"one that goes":                     {passes{report(nil, "a"), report(nil)}, report(nil)},
		"a replica at three indexes":        {passes{report(nil, "differs at 1"), report(nil, "differs at 2"), report(nil, "differs at 3")}, report(nil, "differs at 3")},
		"a replica in one pass":             {passes{report(nil, "differs at 1"), report(nil), report(nil)}, report(nil, "differs at 1")},
		"a node with three causes":          {passes{report(nil, "silent 1"), report(nil, "silent 2"), report(nil, "silent 3")}, report(nil, "silent 3")},
		"a node that returns":               {passes{report(nil, "silent 1"), report(nil)}, report(nil)},
		"a node returns and lacks a chunk":  {passes{report(nil, "silent 1"), report(nil, "missing 1"), report(nil, "missing 1")}, report(nil, "missing 1")},
		"a node lacks a chunk and fails":    {passes{report(nil, "missing 1"), report(nil, "silent 1"), report(nil, "silent 2")}, report(nil, "silent 2")},
		"a node lacks a chunk and restarts": {passes{report(nil, "missing 1"), report(nil, "silent 1"), report(nil, "missing 1")}, report(nil, "missing 1")},
		"a node fails after a full pass":    {passes{report(nil, "a"), report(nil, "silent 1")}, report(nil)},
		"a chunk with two causes":           {passes{report(nil, "missing 1 (a)"), report(nil, "missing 1 (b)"), report(nil, "missing 1")}, report(nil, "missing 1")},
		"one goes, one comes":               {passes{report(nil, "a"), report(nil, "b")}, report(nil)},
		"one stays":                         {passes{report(nil, "a", "b"), report(nil, "b", "c"), report(nil, "c", "b")}, report(nil, "b")},
		"of another kind":                   {passes{report(nil, "a"), {Problems: []replication.Problem{{Kind: replication.ProblemNames, Text: "a"}}}}, report(nil)},
		"more strays than listed":           {passes{report(stray, "stray 1"), report(stray, "stray 2"), report(nil, "stray 3")}, report(nil, "stray 3")},
		"which hide nothing":                {passes{report(stray, "stray 1", "a"), report(stray, "stray 2", "a"), report(stray, "stray 3", "a")}, report(stray, "stray 3", "a")},
		"and make no others stay":           {passes{report(stray, "stray 1", "a"), report(stray, "stray 2", "b"), report(stray, "stray 3", "c")}, report(stray, "stray 3")},
		"a list that is cut in one":         {passes{report(nil, "stray 1"), report(stray, "stray 2"), report(nil, "stray 3")}, report(nil, "stray 3")},
	} {
		n := 0
		r, err := persistentProblems(t.Context(), func(context.Context) (*replication.CheckReport, error) {
			n++
			r := tc.passes[n-1]
			r.Problems = slices.Clone(r.Problems)
			return &r, nil
		}, time.Nanosecond)
		if err != nil || n != len(tc.passes) || !slices.Equal(r.Problems, tc.want.Problems) || !maps.Equal(r.Unlisted, tc.want.Unlisted) {
			t.Errorf("%s: %v after %d passes, %v", name, r, n, err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	_, err := persistentProblems(ctx, func(context.Context) (*replication.CheckReport, error) {
		cancel()
		r := report(nil, "a")
		return &r, nil
	}, time.Hour)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("%v", err)
	}
}

// Every kind of problem is a finding of that kind, whatever its words; the
// contract and the client know the same kinds.
func TestEveryProblemHasAKindAndAdvice(t *testing.T) {
	t.Parallel()
	var contract struct {
		Components struct {
			Schemas map[string]struct{ Enum []string }
		}
	}
	raw, err := os.ReadFile("../../openapi.yaml")
	if err == nil {
		err = yaml.Unmarshal(raw, &contract)
	}
	if err != nil {
		t.Fatal(err)
	}
	documented := contract.Components.Schemas["FindingKind"].Enum
	clients := []api.FindingKind{api.FindingMissing, api.FindingReferences, api.FindingNames, api.FindingStray, api.FindingUnchecked, api.FindingLocks, api.FindingUsage, api.FindingSnapshots, api.FindingReplicas}
	kinds := replication.ProblemKinds()
	if len(documented) != len(kinds) || len(clients) != len(kinds) {
		t.Fatalf("%v, documented are %v, the client knows %v", kinds, documented, clients)
	}
	for i, kind := range kinds {
		problem := replication.Problem{Kind: kind, Text: "chunk 1 is missing on disk"}
		r := resultOf("n", &replication.CheckReport{Problems: []replication.Problem{problem}, Unlisted: map[replication.ProblemKind]int{kind: 3}})
		if r.OK != (kind == replication.ProblemStray) || !r.Truncated || len(r.Findings) != 1 {
			t.Fatalf("%s: %+v", kind, r)
		}
		f := r.Findings[0]
		if f.Kind != kind.String() || f.Kind != clients[i] || documented[i] != kind.String() || f.Meaning == "" || f.Advice == "" || !f.Truncated || f.Unlisted != 3 {
			t.Errorf("%s (documented %v, client %s): %+v", kind, documented[i], clients[i], f)
		}
	}
}

func TestResultCountsTheReplicas(t *testing.T) {
	t.Parallel()
	r := resultOf("n1", &replication.CheckReport{Replicas: 8, Uncompared: []string{"node n3 is old"}})
	if !r.OK || r.Replicas != 8 || len(r.Uncompared) != 1 {
		t.Errorf("%+v", r)
	}
}
