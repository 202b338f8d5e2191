package api

import (
	"context"
	"net/url"
	"time"
)

// Jobs describes the cluster's background work.
type Jobs struct {
	Jobs []Job `json:"jobs"`
	// Problems has a sentence for each node that did not report, or did not confirm a change.
	Problems []string `json:"problems,omitempty"`
}

// Job is a kind of background work. Its JobStatus sums up the nodes: it has their worst state, and the
// oldest of the last successes of those that are not in standby. Its Node had the last error.
type Job struct {
	Name    string `json:"name"`
	Summary string `json:"summary"`
	// Unit is what the backlog counts, such as "bytes" or "files"; "" if the job has no queue.
	Unit string `json:"unit,omitempty"`
	// Required says why the job cannot be paused; "" if it can.
	Required    string    `json:"required,omitempty"`
	PausedSince time.Time `json:"paused_since,omitzero"`
	JobStatus   `json:"status"`
	Nodes       []JobStatus `json:"nodes,omitempty"`
}

// JobStatus is how a job has fared on a node since that started.
type JobStatus struct {
	Node   string `json:"node,omitempty"`
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"` // why it is blocked
	// Backlog is the work that waits, in the job's unit. A long queue is counted only in part.
	Backlog      int64     `json:"backlog"`
	LastSuccess  time.Time `json:"last_success,omitzero"`
	LastError    string    `json:"last_error,omitempty"` // it stays after a success
	LastErrorAt  time.Time `json:"last_error_at,omitzero"`
	FailingSince time.Time `json:"failing_since,omitzero"`
	RunningSince time.Time `json:"running_since,omitzero"`
	NextRun      time.Time `json:"next_run,omitzero"` // at the latest
	Runs         int64     `json:"runs"`
	Failures     int64     `json:"failures"`
	Seconds      float64   `json:"seconds"` // that the runs took, with their waits
	// Request is the outcome of the latest RunJob; "" if that found no work on this node.
	Request      string `json:"request,omitempty"`
	RequestError string `json:"request_error,omitempty"`
}

// The values of JobStatus.State.
const (
	JobStandby  = "standby" // the node has none of the job's work, for example because another leads
	JobIdle     = "idle"
	JobRunning  = "running"
	JobPaused   = "paused"
	JobBlocked  = "blocked"
	JobRetrying = "retrying" // its last run failed
	JobFailing  = "failing"  // its runs have failed for five minutes
)

// The values of JobStatus.Request.
const (
	JobRequestPending = "pending"
	JobRequestDone    = "done"
	JobRequestFailed  = "failed"
)

// Jobs returns the state of all background jobs. It needs no quorum.
//
// Like PauseJob and RunJob, it needs the owner role.
func (c *Client) Jobs(ctx context.Context) (j Jobs, err error) {
	return j, c.doJSON(ctx, &call{op: "jobs", method: "GET", path: "/cluster/jobs"}, &j)
}

// PauseJob pauses a job in the whole cluster, or resumes it, and returns that job. A pause lasts
// through restarts. The job has stopped on all nodes unless there are Problems. It is safe to repeat.
func (c *Client) PauseJob(ctx context.Context, name string, pause bool) (j Jobs, err error) {
	op, method := "resume job", "DELETE"
	if pause {
		op, method = "pause job", "PUT"
	}
	return j, c.doJSON(ctx, &call{op: op, method: method, path: jobPath(name) + "/pause", mutation: true, slow: true}, &j)
}

// RunJob starts a job on a node, or with "" on all, and returns that job. Poll Jobs for the outcome,
// which is in JobStatus.Request. It fails with KindConflict if the job is paused.
func (c *Client) RunJob(ctx context.Context, name, node string) (j Jobs, err error) {
	return j, c.doJSON(ctx, &call{op: "run job", method: "POST", path: jobPath(name) + "/run", query: url.Values{"node": {node}}, slow: true}, &j)
}

func jobPath(name string) string { return "/cluster/jobs/" + url.PathEscape(name) }
