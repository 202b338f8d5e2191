package replication

import (
	"context"
	"errors"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/cursors"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/chunks"
	"github.com/skshohagmiah/bucketdb/replication/internal/data/reclaim"
	"github.com/skshohagmiah/bucketdb/replication/internal/node/heal"
	"github.com/skshohagmiah/bucketdb/server/api"
)

type tasks = []jobs.Task

// membershipJobs returns the jobs that also run below formats.Baseline.
func (n *Node) membershipJobs() []jobs.Job {
	return []jobs.Job{
		{Name: "disks", Summary: "Checks the disks and measures their space", Required: "a node must notice a full or failed disk",
			Tasks: append(n.disks.Tasks(), n.diskSet.Task(n.background.Context(), n.onDisksChanged))},
		// The reconciler changes the members of Raft groups, and so has a loop of its own. This job reports for it.
		{Name: "placement", Summary: "Moves replicas and chunks to their planned nodes", Unit: "moves",
			Required: "it replaces failed nodes; the settings moves and repair-rate slow it down",
			Tasks:    tasks{{Every: 10 * time.Second, Backlog: n.movesLeft, Run: func(context.Context) error { return n.steward.Failure() }}}},
		{Name: "repair", Summary: "Fetches missing and damaged chunks", Unit: "chunks",
			Required: "data would stay short of copies; the setting repair-rate slows it down",
			Tasks:    tasks{n.repair.CompareTask(), n.repair.AdvanceTask(), n.repair.DamageTask()}},
		{Name: "settings", Summary: "Reloads the cluster's secrets and the pauses of jobs", Required: "it resumes the other jobs",
			Tasks: tasks{n.secrets.Task(), n.admin.PausesTask()}},
	}
}

// jobTable returns the other jobs, by name. docs/operate/jobs.md describes all.
func (n *Node) jobTable() []jobs.Job {
	const awaited = "requests wait for it"
	return []jobs.Job{
		{Name: jobs.Check, Summary: "Checks the consistency of the store on request", Unit: "partitions"},
		{Name: "chunk-cleaner", Summary: "Rewrites chunks that are mostly overwritten", Unit: "bytes", Tasks: tasks{n.rewriter.CleanerTask()}},
		{Name: "deleted-buckets", Summary: "Removes the uploads and settings of deleted buckets", Tasks: tasks{
			{Every: reclaim.JanitorInterval, Run: n.multipart.AbortAbandoned},
			{First: reclaim.JanitorInterval, Every: reclaim.JanitorInterval, Leads: n.coord.LeadsControl, Run: func(ctx context.Context) error {
				return errors.Join(n.buckets.EndLeftSettings(ctx), n.buckets.DropEndedWebhooks(ctx, n.cluster.Earliest()))
			}}}},
		{Name: "disk-balance", Summary: "Moves chunks from a node's full disks to its empty ones", Unit: "bytes", Tasks: tasks{n.balanceTask()}},
		{Name: jobs.Garbage, Summary: "Frees the space of deleted and replaced data", Unit: "records"},
		{Name: "labels", Summary: "Verifies which bucket each file belongs to", Required: awaited, Tasks: tasks{n.labels.Task()}},
		{Name: jobs.Lifecycle, Summary: "Deletes what lifecycle rules expire", Unit: "buckets"},
		{Name: "log-compaction", Summary: "Shortens the Raft logs", Required: "the logs would fill the metadata disks",
			Tasks: tasks{{First: time.Minute, Every: time.Minute, Run: n.gc.CompactLogs}}},
		{Name: "metadata-compaction", Summary: "Frees the space of deleted metadata", Unit: "bytes", Tasks: tasks{n.gc.MetadataTask()}},
		{Name: heal.JobName, Summary: "Replaces the replicas in a damaged metadata store", Unit: "replicas",
			Required: "the metadata would stay short of copies", Tasks: tasks{n.healer.Task()}},
		{Name: "metadata-scrub", Summary: "Verifies the checksums of all metadata", Tasks: n.healer.ScrubTasks()},
		{Name: jobs.MirrorRoles, Summary: "Starts, promotes and demotes mirrors", Required: "a failover waits for it"},
		{Name: jobs.Mirrors, Summary: "Sends changes to the targets of mirrors", Unit: "buckets"},
		{Name: "moved-chunks", Summary: "Deletes chunks that have moved to other nodes", Tasks: tasks{n.repair.DropTask()}},
		{Name: "orphans", Summary: "Deletes the chunks of uploads that never finished", Tasks: tasks{n.orphans.Task()}},
		{Name: jobs.Packs, Summary: "Rewrites packs of small chunks that are mostly deleted", Tasks: tasks{{
			First: chunks.PackInterval, Every: chunks.PackInterval, MaxRetry: 10 * time.Second, Blocked: n.cluster.WhyGCPaused, // an operator may be copying them
			Run: func(ctx context.Context) error { return n.chunks.Compact(ctx, n.content.RewritePacer.Wait) }}}},
		{Name: "path-cache", Summary: "Forgets which partitions have cached a path", Tasks: tasks{n.paths.ExpiryTask()}},
		{Name: "quotas", Summary: "Takes back reserved space that is not used", Required: awaited, Tasks: n.quota.Tasks()},
		{Name: "recount", Summary: "Recounts references after a recovery", Required: awaited, Tasks: n.recount.Tasks()},
		{Name: "rewrite", Summary: "Applies a bucket's storage scheme and encryption to existing files", Unit: "files",
			Tasks: tasks{n.rewriter.WalkTask(), n.rewriter.ReencodeTask()}},
		{Name: "scrub", Summary: "Verifies the checksums of all chunks", Unit: "bytes", Tasks: tasks{n.repair.ScrubTask()}},
		{Name: "sessions", Summary: "Forgets clients that have been away for a day",
			Tasks: tasks{n.gc.SessionsTask(reclaim.JanitorInterval), n.openFiles.SweepTask()}},
		{Name: "snapshot-cleanup", Summary: "Frees the space that snapshots no longer need", Unit: "records", Tasks: tasks{n.snapshots.PruneTask()}},
		{Name: jobs.Schedules, Summary: "Takes and expires scheduled snapshots", Unit: "buckets"},
		{Name: "snapshot-scope", Summary: "Stops keeping changes that no snapshot needs", Required: awaited, Tasks: n.snapshots.CutTasks()},
		{Name: "split-completion", Summary: "Finishes the splits that were interrupted", Unit: "splits", Required: awaited,
			Tasks: tasks{n.splitter.CompletionTask()}},
		{Name: "splits", Summary: "Spreads large or busy directories over partitions", Tasks: tasks{n.splitter.Task()}},
		{Name: "storage-widths", Summary: "Drops the chunk placements of unused storage schemes", Tasks: tasks{n.growth.RetirementTask()}},
		{Name: "transactions", Summary: "Resolves the changes that a crash has interrupted", Unit: "transactions", Required: awaited,
			Tasks: tasks{n.gc.SweepTask(), n.rename.RecordTask(), n.snapshots.AbortTask()}},
		{Name: "upgrade", Summary: "Finishes an upgrade when that is due", Required: "use 'bucketdb cluster upgrade hold'", Tasks: tasks{n.upgrade.Task()}},
		{Name: "vacuum", Summary: "Removes empty implicit directories and the last records of deleted buckets", Tasks: tasks{n.vacuum.Task()}},
		{Name: jobs.WebhookQueues, Summary: "Queues the events of written files, and drops events beyond the limits",
			Required: "events would fill the metadata disks; pause webhooks to stop their delivery"},
		{Name: jobs.Webhooks, Summary: "Delivers events to webhooks", Unit: "events"},
	}
}

// movesLeft counts at the control leader what is not placed as planned.
func (n *Node) movesLeft() int64 {
	var s Status
	if n.coord.LeadsControl() {
		n.clusterStatus(&s)
	}
	return int64(s.Progress.PartitionsLeft + s.Progress.GroupsLeft)
}

// Jobs describes the background jobs of all nodes.
func (n *Node) Jobs(ctx context.Context) api.Jobs { return n.admin.ListJobs(ctx) }

// LocalJobs describes the background jobs of this node.
func (n *Node) LocalJobs() []api.Job { return n.jobs.StatusWithBacklogs() }

// FailingJobs names the jobs that keep failing on this node. It never waits.
func (n *Node) FailingJobs() []string {
	failing, _ := n.jobs.Names()
	return failing
}

// FailingWebhooks reports, for each bucket with a webhook, whether it keeps failing to take this node's events.
func (n *Node) FailingWebhooks() map[string]bool { return n.outbox.Failing() }

// PauseJob is as api.Client.PauseJob.
func (n *Node) PauseJob(ctx context.Context, name string, pause bool) (api.Jobs, error) {
	return n.admin.PauseJob(ctx, mutationOf(ctx), name, pause)
}

// RunJob is as api.Client.RunJob.
func (n *Node) RunJob(ctx context.Context, name, node string) (api.Jobs, error) {
	return n.admin.RunJob(ctx, name, node)
}

// RunLifecycle runs the task of the job lifecycle, which builds on the node, until ctx ends.
func (n *Node) RunLifecycle(ctx context.Context, t jobs.Task) { n.jobs.Work(ctx, jobs.Lifecycle, t) }

// OpenCursor returns the durable cursor of a walk of the job lifecycle, and decodes its position, if it has one.
func (n *Node) OpenCursor(ctx context.Context, name string, position any) (*cursors.Cursor, error) {
	return n.cursors.Open(ctx, name, position)
}
