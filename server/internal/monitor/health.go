package monitor

import (
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// emitHealth emits what the cluster's status says.
func emitHealth(e emitter, c api.Cluster) {
	states := map[string]uint64{api.HealthGood: 0, api.HealthDegraded: 0, api.HealthUnavailable: 0}
	states[c.Health.State] = 1
	e.gauges("health", "state", states, "1 for the cluster's health in this node's status (good, degraded, unavailable), and 0 for the others.")
	e.gauges("survivable_failures", "access", map[string]uint64{"read": uint64(c.Tolerance.Failures), "write": uint64(c.Tolerance.WriteFailures)},
		"How many more nodes may fail now without harm, by access (read, write).")
	e.gauges("survivable_zone_failures", "access", map[string]uint64{"read": uint64(c.Tolerance.ZoneFailures), "write": uint64(c.Tolerance.ZoneWriteFailures)},
		"How many whole zones may fail now without harm, by access (read, write). The nodes that name no zone are one.")
	e.gauge("partitions_without_majority", int64(c.Outage.NoMajority), "Partitions of which this node finds no majority of working replicas.")
	e.gauge("under_replicated_partitions", int64(c.Progress.UnderReplicated), "Partitions with too few working replicas.")
	e.gauge("short_chunk_groups", int64(c.Progress.ShortGroups), "Chunk groups with a replica node that is missing or does not respond.")
}

func emitMetadata(e emitter, m replication.MetadataStatus) {
	e.gauge("metadata_damaged", int64(oneIf(m.State != "")), "1 from when this node finds damage in its metadata store until the store is rebuilt.")
	e.gauge("metadata_stuck", int64(oneIf(m.Stuck)), "1 if this node cannot heal its metadata store by itself, as after repeated damage.")
	e.gauge("metadata_rebuilds", int64(m.Rebuilds), "Recent rebuilds of the metadata store on this node's disk.")
}
