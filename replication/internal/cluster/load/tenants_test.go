package load

import (
	"slices"
	"strconv"
	"testing"
	"time"
)

func TestTenantsAreBoundedAndTheBusiestStay(t *testing.T) {
	var table tenantTable
	table.record("early", &Request{Start: time.Now(), Sent: 1 << 20}, true)
	for i := range 2 * maxTenants {
		table.record(strconv.Itoa(i), &Request{Start: time.Now()}, true)
	}
	table.record("late", &Request{Start: time.Now(), Received: 1 << 20}, true)
	got := table.totals(2)
	if len(table.byName) > maxTenants || got.Omitted != len(table.byName)-2 || got.ByName["early"].Sent != 1<<20 || got.ByName["late"].Received != 1<<20 {
		t.Errorf("of %d tenants: %+v", len(table.byName), got)
	}
}

func TestTenantKeepsOneHour(t *testing.T) {
	var ana tenant
	for i := range int64(200) {
		ana.record(&Request{Start: time.Unix(60*i, 0), Took: 90 * time.Second})
	}
	if len(ana.Minutes) != Minutes+1 || ana.total.Requests != 200 {
		t.Errorf("%d minutes, and %+v", len(ana.Minutes), ana.total)
	}
}

func TestTenantsAreSummedOverNodesAndSpreadOverMinutes(t *testing.T) {
	now := time.Unix(600_030, 0) // in the middle of a minute
	report := func(now time.Time) tenantReport {
		ana, idle := tenant{Name: "ana"}, tenant{Name: "idle"}
		ana.record(&Request{Start: now.Add(-180 * time.Second), Took: 120 * time.Second, Sent: 7200, Failed: true})
		idle.record(&Request{Start: now.Add(-10 * time.Minute)})
		return tenantReport{Now: now.UnixNano(), Users: []tenant{idle, ana}}
	}
	b := sumTenants(now, 4, []tenantReport{report(now), report(now.Add(time.Hour))})
	if len(b.Times) != 5 || len(b.Users) != 1 || b.Users[0].Sum != (Traffic{Requests: 2, Failed: 2, Sent: 14400}) ||
		!slices.Equal(b.Users[0].ByteRates, []float64{0, 60, 120, 60, 40}) {
		t.Errorf("%+v", b)
	}
}
