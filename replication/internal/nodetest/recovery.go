package nodetest

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
)

// ReportOf inspects a stopped node, and passes the report through its encoding.
func ReportOf(t testing.TB, cfg Config) *recovery.Report {
	t.Helper()
	r, err := replication.Inspect(t.Context(), cfg.Config)
	if err != nil {
		t.Fatal(err)
	}
	b, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if r, err = recovery.DecodeReport(b); err != nil { // as it is carried to where the plan is made
		t.Fatal(err)
	}
	return r
}

// PlanOf plans a recovery, and passes the plan through its encoding.
func PlanOf(t testing.TB, lost []control.NodeID, reports ...*recovery.Report) *recovery.Plan {
	t.Helper()
	p, err := recovery.New(reports, lost, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	b, err := p.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if p, err = recovery.DecodePlan(b); err != nil {
		t.Fatal(err)
	}
	return p
}
