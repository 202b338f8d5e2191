package cluster

import (
	"os"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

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
	r := resultOf("n1", &replication.CheckReport{Replicas: 8})
	if !r.OK || r.Replicas != 8 {
		t.Errorf("%+v", r)
	}
}
