package server

import (
	"cmp"
	"context"
	"encoding/json"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/auth/policy"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// restore is POST /buckets/:bucket/snapshots/:snapshot/restore. It responds with lines of progress,
// so that nothing on the way takes a long restore for a stall. The last line has the outcome.
func (s snapshotAPI) restore(c *gin.Context) error {
	_, in, err := request[api.RestoreRequest](c, s.Server) // no token: a restore is many changes
	if err != nil {
		return err
	}
	t, err := s.tree(c)
	if err != nil {
		return err
	}
	var latest atomic.Pointer[replication.RestoreProgress]
	latest.Store(new(replication.RestoreProgress))
	o := replication.RestoreOptions{Path: string(in.Path), As: in.As, KeepNew: in.KeepNew,
		Progress: func(p replication.RestoreProgress) { latest.Store(&p) }}
	if s.opts.RequireAuth {
		o.Allow = func(key string, deletes bool) error { return s.permitRestore(c, t, in.As, key, deletes) }
	}
	if in.As != "" {
		if o.Owner, err = s.ownerOf(c, in.Owner); err != nil {
			return err
		}
		o.Edit = func(n *object.Inode) { delete(n.Xattrs, policy.ListAttribute) } // a clone is not public because its source is
	}

	ctx, cancel := context.WithCancel(c.Request.Context())
	defer cancel()
	defer context.AfterFunc(s.closing, cancel)()
	stop := every(api.HeartbeatEvery, func() {
		if writeRestoreLine(c, api.RestoreLine{RestoreProgress: api.RestoreProgress(*latest.Load())}) != nil {
			cancel()
		}
	})
	defer stop()
	total, err := s.snapshotStore.RestoreSnapshot(ctx, t.Snapshot().Bucket, t.Snapshot().Name, o)
	stop()
	if err != nil && s.closing.Err() != nil {
		err = object.Errorf(object.KindUnavailable, "the node is shutting down: repeat the restore to continue it")
	}
	if err != nil && !c.Writer.Written() && total == (replication.RestoreProgress{}) {
		return err
	}
	last := api.RestoreLine{RestoreProgress: api.RestoreProgress(total), Done: err == nil}
	if err != nil {
		kind := object.KindOf(err)
		last.Error = &api.Problem{Kind: kind.String(), Message: err.Error(), Hint: api.Hint(kind), RequestID: c.Writer.Header().Get(api.HeaderRequestID)}
		c.Set(refusedKey, err)
		level, _ := severity(err)
		s.log.Log(ctx, level, "restore failed", "request_id", last.Error.RequestID, "error", err)
	}
	return writeRestoreLine(c, last)
}

// permitRestore authorizes one key of a restore, in place or into the bucket clone.
func (s snapshotAPI) permitRestore(c *gin.Context, from *replication.SnapshotTree, clone, key string, deletes bool) error {
	ctx, bucket := c.Request.Context(), from.Snapshot().Bucket
	if _, err := s.authority.Key(ctx, s.caller(c).AccessKey); err != nil {
		return err
	}
	change := policy.Request{Action: "s3:PutObject", Bucket: cmp.Or(clone, bucket), Key: key}
	if deletes {
		change.Action = "s3:DeleteObject"
	} else if clone != "" {
		get := policy.Request{Action: "s3:GetObject", Bucket: bucket, Key: key, Alias: snapview.Key(from.Snapshot().Name, key),
			Tags: func() ([]byte, error) { return tagsOf(from.Inode(ctx, key)) }}
		if err := s.permit(c, auth.Own, get); err != nil {
			return err
		}
	}
	return s.permit(c, auth.Own, change)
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

func writeRestoreLine(c *gin.Context, line api.RestoreLine) error {
	if !c.Writer.Written() {
		setStreamHeaders(c.Writer.Header())
	}
	if err := json.NewEncoder(c.Writer).Encode(line); err != nil {
		return gone(err)
	}
	c.Writer.Flush()
	return nil
}
