package top

import (
	"cmp"
	"slices"
	"strings"
)

// Tenant describes the requests of one user, or to one bucket.
type Tenant struct {
	Name     string  `json:"name"`
	Rate     float64 `json:"ops_per_second"`
	Refused  float64 `json:"refused_per_second"` // status 4xx
	Errors   float64 `json:"errors_per_second"`  // status 5xx
	Received float64 `json:"received_bytes_per_second"`
	Sent     float64 `json:"sent_bytes_per_second"`
}

// weight counts a request as 64 KiB, as the nodes do.
func (t Tenant) weight() float64 { return t.Rate*(64<<10) + t.Received + t.Sent }

// tenants returns those of a kind, "user" or "bucket", that had requests, the busiest first.
func (s samples) tenants(kind string) (list []Tenant) {
	prefix := "bucketdb_" + kind
	for key, rate := range s {
		if key.name != prefix+"_requests_total" || rate == 0 {
			continue
		}
		of := func(name, status string) float64 {
			return s[series{name: prefix + name, label: status, tenant: key.tenant}]
		}
		list = append(list, Tenant{Name: key.tenant, Rate: rate, Refused: of("_errors_total", "4xx"), Errors: of("_errors_total", "5xx"),
			Received: of("_received_bytes_total", ""), Sent: of("_sent_bytes_total", "")})
	}
	slices.SortFunc(list, func(a, b Tenant) int { return cmp.Or(cmp.Compare(b.weight(), a.weight()), cmp.Compare(a.Name, b.Name)) })
	return list
}

// mayOmit reports whether a page lacks a series that its node may have counted all the same.
func (s samples) mayOmit(key series) bool {
	if _, found := s[key]; found || key.tenant == "" {
		return false
	}
	kind, _, _ := strings.Cut(strings.TrimPrefix(key.name, "bucketdb_"), "_")
	return s[series{name: "bucketdb_series_omitted", label: kind + "_traffic"}] > 0
}
