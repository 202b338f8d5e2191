package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/background"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file shows, pauses and runs the background jobs of all nodes. See internal/jobs/DESIGN.md.

const (
	// pausePrefix and a job's name make the root directory's attribute that pauses the job. Its value
	// is the beginning of the pause, in RFC 3339.
	pausePrefix = "bucketdb.paused-"
	// jobsTimeout bounds a node's response, and stopTimeout the further wait for its runs to end.
	jobsTimeout, stopTimeout = 3 * time.Second, 10 * time.Second
	maxJobQueries            = 64
)

// PausesTask makes this node's jobs follow the pauses.
func (svc *Service) PausesTask() jobs.Task {
	known, applied := false, uint64(0)
	return jobs.Task{Every: time.Second, Run: func(ctx context.Context) error {
		r := svc.Coord.Partitions()[object.Control].Local()
		if !known || r == nil { // the local replica may be behind a pause that the last process confirmed
			err := svc.readPauses(ctx)
			known = known || err == nil
			return err
		}
		index := r.Machine.Applied()
		if index == applied {
			return nil
		}
		root, err := txn.ReadLocal(r, func(v *namespace.View) (*object.Inode, error) { return v.Inode(object.RootInode) })
		if err == nil {
			applied = index
			svc.adoptPauses(root)
		}
		return types.IgnoreStale(err) // the replica is being rebuilt
	}}
}

// readPauses reads the pauses linearizably, and adopts them.
func (svc *Service) readPauses(ctx context.Context) error {
	root, err := svc.Coord.GetAttr(ctx, object.RootInode)
	if err == nil {
		svc.adoptPauses(root)
	}
	return err
}

func (svc *Service) adoptPauses(root *object.Inode) {
	pauses := map[string]time.Time{}
	for attr, value := range root.Xattrs {
		name := strings.TrimRight(strings.TrimPrefix(attr, pausePrefix), ".")
		if since, err := time.Parse(time.RFC3339, string(value)); err == nil && attr == types.ReservedAttr(pausePrefix+name) {
			pauses[name] = since
		}
	}
	svc.Jobs.SetPauses(root.Change, pauses)
}

// PauseJob pauses or resumes a job, and describes it once the nodes have followed.
func (svc *Service) PauseJob(ctx context.Context, mut txn.Mutation, name string, pause bool) (api.Jobs, error) {
	job, err := svc.Jobs.Lookup(name)
	if err != nil {
		return api.Jobs{}, err
	}
	if job.Required != "" {
		return api.Jobs{}, object.Errorf(object.KindInvalid, "the job %s cannot be paused: %s", name, job.Required)
	}
	op := &namespace.SetXattr{Inode: object.RootInode, Name: types.ReservedAttr(pausePrefix + name), Create: pause, Remove: !pause}
	if pause {
		op.Value = svc.Cluster.Now().UTC().AppendFormat(nil, time.RFC3339)
	}
	_, err = svc.Coord.Idempotent(ctx, mut, func(mut txn.Mutation) (*namespace.Result, error) {
		return svc.Coord.Commit(ctx, mut, object.Control, &namespace.Command{SetXattr: op})
	})
	if err != nil && !object.IsKind(err, object.KindExists) && !object.IsKind(err, object.KindNoAttr) {
		return api.Jobs{}, err
	}
	return svc.queryJobs(ctx, svc.members(), jobsRequest{Name: name}), nil
}

// RunJob starts a job on a node, or with "" on all, and describes it.
func (svc *Service) RunJob(ctx context.Context, name, node string) (api.Jobs, error) {
	if err := svc.Jobs.CheckResumed(name); err != nil {
		return api.Jobs{}, err
	}
	nodes := svc.members()
	if slices.Contains(nodes, node) {
		nodes = []string{node}
	} else if node != "" {
		return api.Jobs{}, object.Errorf(object.KindInvalid, "there is no node %q: 'bucketdb cluster nodes' lists them", node)
	}
	return svc.queryJobs(ctx, nodes, jobsRequest{Name: name, Run: true}), nil
}

// ListJobs describes the jobs of all nodes.
func (svc *Service) ListJobs(ctx context.Context) api.Jobs {
	return svc.queryJobs(ctx, svc.members(), jobsRequest{})
}

func (svc *Service) members() []string {
	return slices.Sorted(slices.Values(append(svc.Cluster.Others(), svc.Cluster.NodeID)))
}

// jobsRequest is the request of MethodJobs. With a name, the node runs that job, or else confirms its
// pause. The response is a list of api.Job.
type jobsRequest struct {
	Name string `json:"name,omitempty"`
	Run  bool   `json:"run,omitempty"`
}

func (svc *Service) queryJobs(ctx context.Context, nodes []string, req jobsRequest) (out api.Jobs) {
	lists, errs := make([][]api.Job, len(nodes)), make([]error, len(nodes))
	var g errgroup.Group
	g.SetLimit(maxJobQueries)
	for i, node := range nodes {
		g.Go(func() error { lists[i], errs[i] = svc.callJobs(ctx, node, req); return nil })
	}
	_ = g.Wait() // see errs
	for i, err := range errs {
		if err != nil {
			out.Problems = append(out.Problems, fmt.Sprintf("node %s: %v", nodes[i], err))
		}
	}
	out.Jobs = selectJob(svc.Jobs.Status(), req.Name)
	for k := range out.Jobs {
		job := &out.Jobs[k]
		for i, list := range lists {
			for _, reported := range selectJob(list, job.Name) {
				reported.Node = nodes[i]
				job.Nodes = append(job.Nodes, reported.JobStatus)
			}
		}
		job.JobStatus = jobs.Sum(job.Nodes)
	}
	return out
}

// selectJob returns the job of that name, or with "" all.
func selectJob(list []api.Job, name string) []api.Job {
	if i := slices.IndexFunc(list, func(j api.Job) bool { return j.Name == name }); i >= 0 {
		return list[i : i+1]
	} else if name != "" {
		return nil
	}
	return list
}

func (svc *Service) callJobs(ctx context.Context, node string, req jobsRequest) (list []api.Job, _ error) {
	timeout := jobsTimeout
	if req.Name != "" && !req.Run {
		timeout += stopTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if node == svc.Cluster.NodeID {
		return svc.localJobs(ctx, req)
	}
	b, err := json.Marshal(req)
	if err == nil {
		b, err = svc.Cluster.Net.Call(ctx, node, member.MethodJobs, b)
	}
	if err == nil {
		err = json.Unmarshal(b, &list)
	}
	return list, err
}

func (svc *Service) serveJobs(ctx context.Context, _ transport.Peer, request []byte) ([]byte, error) {
	var req jobsRequest
	if err := json.Unmarshal(request, &req); err != nil {
		return nil, object.Errorf(object.KindInvalid, "cannot decode a request about jobs: %w", err)
	}
	list, err := svc.localJobs(ctx, req)
	if err != nil {
		return nil, err
	}
	return json.Marshal(list)
}

func (svc *Service) localJobs(ctx context.Context, req jobsRequest) (_ []api.Job, err error) {
	switch {
	case len(svc.Jobs.Status()) == 0:
		err = object.Errorf(object.KindUnavailable, "it is starting")
	case req.Run:
		err = svc.Jobs.Request(req.Name)
	case req.Name != "":
		err = svc.confirmPause(ctx, req.Name)
	}
	return selectJob(svc.Jobs.StatusWithBacklogs(), req.Name), err
}

// confirmPause returns once this node does not run the job, if that is paused.
func (svc *Service) confirmPause(ctx context.Context, name string) error {
	if err := svc.readPauses(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	isStopping := func(j api.Job) bool { return j.Name == name && !j.PausedSince.IsZero() && !j.RunningSince.IsZero() }
	for attempt := 0; slices.ContainsFunc(svc.Jobs.Status(), isStopping); attempt++ {
		if background.Backoff(ctx, attempt) != nil {
			return object.Errorf(object.KindBusy, "the job is still finishing a step")
		}
	}
	return nil
}
