package monitor

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// jobMetrics have the label name, because Prometheus sets the label job itself.
var jobMetrics = []struct {
	desc  *prometheus.Desc
	kind  prometheus.ValueType
	value func(*api.Job) float64
}{
	{newDesc("job_failing", "1 if a background job has failed on this node for five minutes.", "name"),
		prometheus.GaugeValue, func(j *api.Job) float64 { return oneIf(j.State == api.JobFailing) }},
	{newDesc("job_paused", "1 if an operator has paused a job.", "name"),
		prometheus.GaugeValue, func(j *api.Job) float64 { return oneIf(!j.PausedSince.IsZero()) }},
	{newDesc("job_backlog", "Work that waits for a job on this node, in the job's unit; 0 if it has no queue.", "name"),
		prometheus.GaugeValue, func(j *api.Job) float64 { return float64(j.Backlog) }},
	{newDesc("job_last_success_timestamp_seconds", "Unix time of a job's last success; 0 if it had none since this node started.", "name"),
		prometheus.GaugeValue, func(j *api.Job) float64 { return unixOrZero(j.LastSuccess) }},
	{newDesc("job_last_error_timestamp_seconds", "Unix time of a job's last failure; 0 if it had none since this node started.", "name"),
		prometheus.GaugeValue, func(j *api.Job) float64 { return unixOrZero(j.LastErrorAt) }},
	{newDesc("job_running_since_timestamp_seconds", "Unix time at which a job's oldest current run began; 0 between runs.", "name"),
		prometheus.GaugeValue, func(j *api.Job) float64 { return unixOrZero(j.RunningSince) }},
	{newDesc("job_runs_total", "Runs of a job that have succeeded or failed on this node.", "name"),
		prometheus.CounterValue, func(j *api.Job) float64 { return float64(j.Runs) }},
	{newDesc("job_failures_total", "Runs of a job that have failed on this node; they are retried.", "name"),
		prometheus.CounterValue, func(j *api.Job) float64 { return float64(j.Failures) }},
	{newDesc("job_seconds_total", "Time that the runs of a job took on this node, with their waits.", "name"),
		prometheus.CounterValue, func(j *api.Job) float64 { return j.Seconds }},
}

func emitJobs(e emitter, jobs []api.Job) {
	for _, m := range jobMetrics {
		for i := range jobs {
			e(prometheus.MustNewConstMetric(m.desc, m.kind, m.value(&jobs[i]), jobs[i].Name))
		}
	}
}

func unixOrZero(t time.Time) float64 { return float64(max(0, t.Unix())) }

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}
