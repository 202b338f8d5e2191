package load

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
)

const (
	// reportedTenants is how many of each kind a node reports, and shownTenants how many the sum has.
	reportedTenants = 50
	shownTenants    = 10
)

// Totals is the traffic of one node's tenants of one kind, since it began to track each.
type Totals struct {
	ByName  map[string]Traffic
	Omitted int // tenants that were less busy in the last hour
}

// Totals returns the traffic of up to most users and as many buckets. It forgets deleted buckets.
func (svc *Service) Totals(most int) (users, buckets Totals) {
	users, buckets = svc.users.totals(most), svc.buckets.totals(most)
	for name := range buckets.ByName {
		if !svc.Catalog.HasBucket(name) {
			svc.buckets.forget(name)
			delete(buckets.ByName, name)
		}
	}
	return users, buckets
}

func (tt *tenantTable) totals(most int) Totals {
	list, omitted := tt.busiest(most, minuteAt(time.Now())-Minutes)
	out := Totals{ByName: make(map[string]Traffic, len(list)), Omitted: omitted}
	for _, t := range list {
		out.ByName[t.Name] = t.total
	}
	return out
}

// Busiest is the traffic of the cluster's busiest users and buckets, the busiest first.
type Busiest struct {
	// Times are the ends of consecutive minutes. The last is now, and covers one to two minutes.
	Times          []time.Time
	Users, Buckets []TenantHistory
	// Problems names each node whose traffic is missing.
	Problems []string
}

// TenantHistory is the traffic of one user or bucket.
type TenantHistory struct {
	Name string
	Sum  Traffic
	// RequestRates and ByteRates are per second, for each of Busiest.Times.
	RequestRates, ByteRates []float64
}

// tenantReport is the response to MethodBusiest.
type tenantReport struct {
	Now     int64    `cbor:"1,keyasint"` // Unix nanoseconds of the reporting node's clock
	Users   []tenant `cbor:"2,keyasint"`
	Buckets []tenant `cbor:"3,keyasint"`
}

func (svc *Service) tenantReport(minutes int64) tenantReport {
	now := time.Now()
	r := tenantReport{Now: now.UnixNano()}
	r.Users, _ = svc.users.busiest(reportedTenants, minuteAt(now)-minutes)
	r.Buckets, _ = svc.buckets.busiest(reportedTenants, minuteAt(now)-minutes)
	return r
}

// Busiest sums the last minutes, from 1 to Minutes, of all nodes that respond.
func (svc *Service) Busiest(ctx context.Context, minutes int64) Busiest {
	own := svc.tenantReport(minutes)
	others, problems := collect[tenantReport](ctx, svc.Cluster, member.MethodBusiest, &minutes)
	out := sumTenants(time.Unix(0, own.Now), minutes, append(others, own))
	out.Problems = problems
	return out
}

// sumTenants adds up reports that were made at about now. It shifts those of nodes whose clocks differ.
func sumTenants(now time.Time, minutes int64, reports []tenantReport) (out Busiest) {
	last := minuteAt(now)
	users, buckets := map[string]*tenant{}, map[string]*tenant{}
	for _, r := range reports {
		shift := int64(now.Sub(time.Unix(0, r.Now)).Round(time.Minute) / time.Minute)
		merge(users, r.Users, shift, last)
		merge(buckets, r.Buckets, shift, last)
	}
	for at := last - minutes; at < last; at++ {
		out.Times = append(out.Times, time.Unix(60*(at+1), 0).UTC())
	}
	out.Times = append(out.Times, now.UTC())
	out.Users, out.Buckets = histories(users, last-minutes, now), histories(buckets, last-minutes, now)
	return out
}

func merge(sums map[string]*tenant, list []tenant, shift, last int64) {
	for _, t := range list {
		if sums[t.Name] == nil {
			sums[t.Name] = &tenant{Name: t.Name}
		}
		for _, m := range t.Minutes {
			sums[t.Name].at(min(m.At+shift, last)).add(m.Traffic)
		}
	}
}

func histories(tenants map[string]*tenant, from int64, now time.Time) (list []TenantHistory) {
	last := minuteAt(now)
	for _, t := range rank(tenants, from) {
		if t.weight == 0 || len(list) == shownTenants {
			break
		}
		h := TenantHistory{Name: t.Name}
		for at := from; at <= last; at++ {
			m, seconds := *t.at(at), 60.0
			if h.Sum.add(m); at == last { // it may have just begun, and is too short for a steady rate
				m.add(*t.at(at - 1))
				seconds = now.Sub(time.Unix(60*(at-1), 0)).Seconds()
			}
			h.RequestRates = append(h.RequestRates, float64(m.Requests)/seconds)
			h.ByteRates = append(h.ByteRates, float64(m.Sent+m.Received)/seconds)
		}
		list = append(list, h)
	}
	return list
}
