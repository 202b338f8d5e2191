package queue

import (
	"cmp"
	"context"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Until an upgrade is finished, the log is sent as batches of release 0.4.0. It then has only creates, the
// attributes of directories, and reservations. A batch is in one partition, and has one token.

// oneBatch returns the first steps, as many as one batch can have.
func (q *Queue) oneBatch(steps []*Step) []*Step {
	most := api.MaxBatchCalls
	if q.steps[0].token != nil { // a node would take further calls for those of its stored result
		most = q.whole
	}
	for i, s := range steps {
		if i == most || s.partition() != steps[0].partition() {
			return steps[:i]
		}
	}
	return steps
}

// batchOf returns the function that sends some steps as a batch.
func (q *Queue) batchOf(steps []*Step) func(context.Context) (*api.LogApplied, error) {
	b := api.Batch{Conditional: true}
	for _, s := range steps {
		call := api.BatchCall{Op: api.BatchCreate, Dir: s.Dir, Attr: s.Attr}
		switch s.Op {
		case api.StepReserve:
			b.Reserve = true
			continue
		case api.StepSetAttr:
			call.Op, call.Seen = api.BatchSetAttr, q.shown[object.InodeID(s.Dir)].stored
		default:
			call.Name, call.Part, call.Inode, call.At, call.Node = s.Name, s.Part, s.Inode, s.At, s.Node
			call.Size, call.Content, call.Seen.Ctime = s.Size, s.Content, cmp.Or(s.Ctime, s.At)
		}
		b.Calls = append(b.Calls, call)
	}
	return func(ctx context.Context) (_ *api.LogApplied, err error) {
		resp := &api.BatchApplied{}
		if len(b.Calls) > 0 {
			resp, err = q.Cluster.ApplyBatch(ctx, b)
		}
		if err != nil {
			return nil, err
		}
		return asLogApplied(steps, resp), nil
	}
}

// asLogApplied returns the response to a batch, with a run for each step. A batch reserves IDs only if
// all its calls are applied.
func asLogApplied(steps []*Step, resp *api.BatchApplied) *api.LogApplied {
	out, calls := &api.LogApplied{Attrs: resp.Attrs}, resp.Calls
	for _, s := range steps {
		run := api.LogRun{Steps: 1, Partition: s.partition(), Index: resp.Entry}
		if s.Op == api.StepReserve {
			run.Index = resp.Index
		} else if calls--; calls < 0 {
			break
		}
		out.Steps, out.Runs = out.Steps+1, append(out.Runs, run)
	}
	return out
}

// noteStored makes the steps that are left expect the directories as a batch has committed them.
func (q *Queue) noteStored(commit Commit) {
	for i, s := range commit.Steps {
		for _, id := range s.Inodes() {
			dir := q.shown[id]
			if dir == nil {
				continue
			}
			if dir.stored.Change = commit.Runs[i].Index; commit.Attrs[id] != nil {
				dir.stored.Ctime = commit.Attrs[id].Ctime
			}
		}
	}
}
