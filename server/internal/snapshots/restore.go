package snapshots

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// restore is POST /buckets/:bucket/snapshots/:snapshot/restore. It responds with lines of progress,
// so that nothing on the way takes a long restore for a stall. The last line has the outcome.
func (s *Service) restore(c *gin.Context) error {
	_, in, err := rest.JSONMutation[api.RestoreRequest](c, s.IO) // no token: a restore is many changes
	if err != nil {
		return err
	}
	t, err := s.tree(c)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(c.Request.Context())
	defer cancel()
	defer context.AfterFunc(s.Closing, cancel)()
	lines := &restoreLines{c: c, broken: cancel}
	var usage *api.BucketUsage
	var keptPrivate atomic.Bool
	o := replication.RestoreOptions{Path: string(in.Path), As: in.As, KeepNew: in.KeepNew, DryRun: in.DryRun, NoUndo: in.NoUndo,
		Public: in.Public, OnKeptPrivate: func() { keptPrivate.Store(true) },
		Progress: lines.setProgress, OnUndo: lines.announceUndo,
		OnUsage: func(u replication.BucketUsage) { usage = &api.BucketUsage{Bytes: u.Bytes, Files: u.Inodes} }}
	if in.DryRun {
		if err := s.permitDryRun(c, t, o.Path); err != nil {
			return err
		}
		o.OnChange = func(key string, kind replication.ChangeKind) {
			lines.send(api.RestoreLine{Change: &api.SnapshotChange{Key: api.Name(key), Kind: string(kind)}})
		}
	}
	if s.Guard.Required(c) {
		o.Allow = func(key string, deletes bool) error { return s.permitRestore(c, t, in, key, deletes) }
	}
	if in.As != "" {
		if o.Owner, err = s.Guard.NewOwner(c, in.As, in.Owner); err != nil {
			return err
		}
		if o.Allowance, err = s.Guard.Allowance(c); err != nil {
			return err
		}
		o.Edit = func(n *object.Inode) { delete(n.Xattrs, policy.ListAttribute) } // a clone is not public because its source is
	}

	stop := every(api.HeartbeatEvery, func() { lines.send(api.RestoreLine{}) })
	defer stop()
	total, err := s.Node.RestoreSnapshot(ctx, t.Snapshot().Bucket, t.Snapshot().Name, o)
	stop()
	if err != nil && s.Closing.Err() != nil {
		err = object.Errorf(object.KindUnavailable, "the node is shutting down: repeat the restore to continue it")
	}
	if err != nil && !c.Writer.Written() && total == (replication.RestoreProgress{}) {
		return err
	}
	last := api.RestoreLine{Usage: usage, KeptPrivate: keptPrivate.Load(), Done: err == nil}
	if err != nil {
		last.Error = new(rest.ProblemOf(err, c.Writer.Header().Get(api.HeaderRequestID)))
		rest.SetRefused(c, err)
		level, _ := rest.Severity(err)
		s.Log.Log(ctx, level, "restore failed", "request_id", last.Error.RequestID, "error", err)
	}
	return lines.write(last)
}

// permitDryRun authorizes the names that a dry run lists, as for a diff.
func (s *Service) permitDryRun(c *gin.Context, from *replication.SnapshotTree, path string) error {
	return s.Guard.Permit(c, auth.Read, policy.Request{Action: "s3:ListBucket", Bucket: from.Snapshot().Bucket,
		Alias: snapview.Key(from.Snapshot().Name, path), Query: url.Values{"prefix": {path}}})
}

// permitRestore authorizes one key of a restore, in place or into a clone.
func (s *Service) permitRestore(c *gin.Context, from *replication.SnapshotTree, in api.RestoreRequest, key string, deletes bool) error {
	ctx, bucket, clone := c.Request.Context(), from.Snapshot().Bucket, in.As
	if _, err := s.Guard.CallerKey(c); err != nil {
		return err
	}
	change := policy.Request{Action: "s3:PutObject", Bucket: cmp.Or(clone, bucket), Key: key}
	if deletes {
		change.Action = "s3:DeleteObject"
	} else if clone != "" {
		get := policy.Request{Action: "s3:GetObject", Bucket: bucket, Key: key, Alias: snapview.Key(from.Snapshot().Name, key),
			Tags: func() ([]byte, error) { return guard.TagsOf(from.Inode(ctx, key)) }}
		if err := s.Guard.Permit(c, auth.Own, get); err != nil {
			return err
		}
		// The caller creates the clone. The Deny statements that it inherits are for later writes.
		change.HTTP, change.REST = c.Request, true
		return rest.Caller(c).CheckLimits(change)
	}
	return s.Guard.Permit(c, auth.Own, change)
}

// every calls f at intervals until stop, which waits for a call in progress and may be repeated.
func every(interval time.Duration, f func()) (stop func()) {
	var running sync.WaitGroup
	done, tick := make(chan struct{}), time.NewTicker(interval)
	running.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-tick.C:
				f()
			}
		}
	})
	return sync.OnceFunc(func() {
		tick.Stop()
		close(done)
		running.Wait()
	})
}

// restoreLines writes the response to a restore. It is safe for concurrent use.
type restoreLines struct {
	c      *gin.Context
	broken func() // called when the client is gone

	mu       wait.Mutex // guards the response and what follows
	progress api.RestoreProgress
	undo     *api.Snapshot
}

func (l *restoreLines) setProgress(p replication.RestoreProgress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.progress = api.RestoreProgress(p)
}

// announceUndo names the undo snapshot before anything is changed.
func (l *restoreLines) announceUndo(s replication.Snapshot) {
	l.mu.Lock()
	l.undo = new(snapshotOf(s))
	l.mu.Unlock()
	l.send(api.RestoreLine{})
}

func (l *restoreLines) send(line api.RestoreLine) {
	if l.write(line) != nil {
		l.broken()
	}
}

// write adds the progress and the undo snapshot to a line, and writes it.
func (l *restoreLines) write(line api.RestoreLine) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.c.Writer.Written() {
		rest.SetStreamHeaders(l.c.Writer.Header())
	}
	line.RestoreProgress, line.Undo = l.progress, l.undo
	if err := json.NewEncoder(l.c.Writer).Encode(line); err != nil {
		return rest.Disconnected(err)
	}
	if line.Change == nil { // changes leave with the next heartbeat
		l.c.Writer.Flush()
	}
	return nil
}
