package server

import "github.com/prometheus/client_golang/prometheus"

// delegationCollector reports the node's delegations.
type delegationCollector struct {
	of                                *Server
	grants, recalls, waits, delegated *prometheus.Desc
}

func newDelegationCollector(s *Server) *delegationCollector {
	desc := func(name, help string) *prometheus.Desc { return prometheus.NewDesc("bucketdb_"+name, help, nil, nil) }
	return &delegationCollector{
		of:        s,
		grants:    desc("delegation_grants_total", "Directories that this node has delegated to mounts."),
		recalls:   desc("delegation_recalls_total", "Delegations that this node has recalled."),
		waits:     desc("delegation_recall_seconds", "Time for which changes waited for a recall on this node."),
		delegated: desc("delegated_inodes", "Directories and files that this node has delegated now."),
	}
}

// Describe implements prometheus.Collector.
func (d *delegationCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{d.grants, d.recalls, d.waits, d.delegated} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (d *delegationCollector) Collect(out chan<- prometheus.Metric) {
	if !d.of.attached.Load() {
		return
	}
	stats := d.of.delegationStore.DelegationStats()
	out <- prometheus.MustNewConstMetric(d.grants, prometheus.CounterValue, float64(stats.Grants))
	out <- prometheus.MustNewConstMetric(d.recalls, prometheus.CounterValue, float64(stats.Recalls))
	out <- prometheus.MustNewConstSummary(d.waits, uint64(stats.Waits), stats.Waited.Seconds(), nil)
	out <- prometheus.MustNewConstMetric(d.delegated, prometheus.GaugeValue, float64(stats.Inodes))
}
