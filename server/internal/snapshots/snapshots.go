// Package snapshots serves the snapshots of buckets, their files, diffs and restores.
package snapshots

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"net/url"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/guard"
	"github.com/skshohagmiah/bucketdb/server/internal/httpx"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/server/internal/snapview"
	"github.com/skshohagmiah/bucketdb/server/internal/wire"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Node is what these routes use of the node.
type Node interface {
	CreateBackupSnapshot(ctx context.Context, bucket, name, user string) (replication.Snapshot, error)
	CreateSnapshot(ctx context.Context, bucket, name string) (replication.Snapshot, error)
	DeleteBackupSnapshot(ctx context.Context, bucket, name, user string) error
	DeleteSnapshot(ctx context.Context, bucket, name string) error
	DiffSnapshots(ctx context.Context, bucket, from, to string, o replication.DiffOptions) (replication.DiffPage, error)
	OpenSnapshot(ctx context.Context, bucket, name string) (*replication.SnapshotTree, error)
	RestoreSnapshot(ctx context.Context, bucket, name string, o replication.RestoreOptions) (replication.RestoreProgress, error)
	ScheduleFailure(ctx context.Context, bucket string) (*replication.ScheduleFailure, error)
	SetSnapshotSchedule(ctx context.Context, bucket string, s replication.SnapshotSchedule) error
	SnapshotSchedule(ctx context.Context, bucket string) (replication.SnapshotSchedule, error)
	SnapshotUsage(ctx context.Context, bucket string) (map[uint64]int64, error)
	Snapshots(ctx context.Context, bucket string) ([]replication.Snapshot, error)
}

// Service serves the routes. Its fields must be set before the first request.
type Service struct {
	Node    Node
	IO      *rest.IO
	Guard   *guard.Guard
	Closing context.Context // ends when the shutdown begins
	Log     *slog.Logger
}

// Register declares the routes.
func (s *Service) Register(handle rest.Router) {
	handle("GET", snapshotsRoute, rest.Counted, rest.Read, rest.With(rest.Bucket, s.list))
	handle("POST", snapshotsRoute, rest.Counted, rest.Own, rest.With(rest.Bucket, s.create))
	handle("PATCH", snapshotsRoute, rest.Counted, rest.Own, rest.With(rest.Bucket, s.configure))
	handle("POST", backupsRoute, rest.Counted, rest.Read, rest.With(rest.Bucket, s.createForBackup))
	handle("DELETE", backupsRoute+"/:snapshot", rest.Counted, rest.Read, rest.WithPair(bucketAndSnapshot, s.deleteForBackup))
	handle("GET", snapshotRoute, rest.Counted, rest.Read, rest.With(s.tree, s.get))
	handle("DELETE", snapshotRoute, rest.Counted, rest.Own, rest.WithPair(bucketAndSnapshot, s.delete))
	handle("GET", snapshotRoute+"/diff", rest.Counted, rest.Read, rest.WithPair(bucketAndSnapshot, s.diff))
	handle("POST", snapshotRoute+"/restore", rest.Counted, rest.Own, s.restore)
	handle("GET", snapshotRoute+"/inode", rest.Counted, rest.Read, rest.With(s.tree, s.getInode))
	handle("GET", snapshotRoute+"/entries", rest.Counted, rest.Read, rest.With(s.tree, s.readDir))
	handle("GET", snapshotRoute+"/content", rest.Data, rest.Read, rest.With(s.tree, s.readContent))
	handle("GET", snapshotRoute+"/seek", rest.Counted, rest.Read, rest.With(s.tree, s.seek))
	handle("GET", snapshotRoute+versionPath+"/inode", rest.Counted, rest.Read, rest.With(s.tree, s.getInode))
	handle("GET", snapshotRoute+versionPath+"/content", rest.Data, rest.Read, rest.With(s.tree, s.readContent))
	handle("GET", snapshotRoute+versionPath+"/seek", rest.Counted, rest.Read, rest.With(s.tree, s.seek))
}

const (
	snapshotsRoute = "/buckets/:bucket/snapshots"
	snapshotRoute  = guard.SnapshotRoute
)

func snapshotOf(s replication.Snapshot) api.Snapshot {
	return api.Snapshot{Name: s.Name, ID: s.ID, Created: s.Created.UTC(), Scheduled: s.Scheduled, Mirror: s.Mirror, Backup: s.Backup, Expires: s.Expires.UTC()}
}

func bucketAndSnapshot(c *gin.Context) (bucket, name string, err error) {
	if bucket, err = rest.Bucket(c); err == nil {
		name, err = httpx.DecodeName("snapshot's name", c.Param("snapshot"))
	}
	return bucket, name, err
}

// list is GET /buckets/:bucket/snapshots[?usage].
func (s *Service) list(c *gin.Context, bucket string) error {
	ctx := c.Request.Context()
	list, err := s.Node.Snapshots(ctx, bucket)
	if err != nil {
		return err
	}
	schedule, err := s.Node.SnapshotSchedule(ctx, bucket)
	if err != nil {
		return err
	}
	var usage map[uint64]int64
	_, withUsage := c.GetQuery("usage")
	if withUsage && len(list) > 0 {
		if usage, err = s.Node.SnapshotUsage(ctx, bucket); err != nil {
			return err
		}
	}
	out := api.SnapshotList{Snapshots: make([]api.Snapshot, len(list)), Schedule: api.SnapshotSchedule(schedule)}
	if schedule != (replication.SnapshotSchedule{}) {
		failure, err := s.Node.ScheduleFailure(ctx, bucket)
		if err != nil {
			return err
		}
		out.Failure = (*api.ScheduleFailure)(failure)
	}
	for i, one := range list {
		out.Snapshots[i] = snapshotOf(one)
		if bytes := usage[one.ID]; withUsage {
			out.Snapshots[i].Bytes = &bytes
		}
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// create is POST /buckets/:bucket/snapshots.
func (s *Service) create(c *gin.Context, bucket string) error {
	ctx, in, err := rest.JSONMutation[api.NewSnapshot](c, s.IO)
	if err != nil {
		return err
	}
	made, err := s.Node.CreateSnapshot(ctx, bucket, in.Name)
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusCreated, snapshotOf(made))
}

// configure is PATCH /buckets/:bucket/snapshots.
func (s *Service) configure(c *gin.Context, bucket string) error {
	ctx, in, err := rest.JSONMutation[api.SnapshotSettings](c, s.IO)
	if err != nil {
		return err
	}
	if in.Schedule == nil {
		return object.Errorf(object.KindInvalid, `the body has no schedule: give {"schedule": {"daily": 7}}, or {"schedule": {}} for none`)
	}
	return s.IO.NoContent(c, s.Node.SetSnapshotSchedule(ctx, bucket, replication.SnapshotSchedule(*in.Schedule)))
}

// get is GET /buckets/:bucket/snapshots/:snapshot.
func (s *Service) get(c *gin.Context, t *replication.SnapshotTree) error {
	return s.IO.WriteJSON(c, http.StatusOK, snapshotOf(t.Snapshot()))
}

// delete is DELETE /buckets/:bucket/snapshots/:snapshot.
func (s *Service) delete(c *gin.Context, bucket, name string) error {
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	return s.IO.NoContent(c, s.Node.DeleteSnapshot(ctx, bucket, name))
}

// diff is GET /buckets/:bucket/snapshots/:snapshot/diff.
func (s *Service) diff(c *gin.Context, _, from string) error {
	bucket, q, after, limit, err := wire.BucketPage(c)
	if err != nil {
		return err
	}
	to := q.Get("to")
	if to != "" {
		list := policy.Request{Action: "s3:ListBucket", Bucket: bucket, Alias: snapview.Key(to, q.Get("prefix")),
			Query: url.Values{"prefix": q["prefix"], "max-keys": q["limit"]}}
		if err := s.Guard.Permit(c, auth.Read, list); err != nil {
			return err
		}
	}
	var (
		diff  replication.DiffPage
		sides []replication.Object
		in    []string // the snapshot of each side, or "" for the live bucket
	)
	err = wire.FitPage(limit, func(limit int) (count, bytes int, err error) {
		o := replication.DiffOptions{Prefix: q.Get("prefix"), After: after, Limit: limit, Renames: q.Has("renames"), Ranges: q.Has("ranges")}
		diff, err = s.Node.DiffSnapshots(c.Request.Context(), bucket, from, to, o)
		sides, in = nil, nil
		for _, change := range diff.Changes {
			for i, n := range []*object.Inode{change.Old, change.New} {
				if n != nil {
					sides = append(sides, replication.Object{Key: []string{cmp.Or(change.From, change.Key), change.Key}[i], Inode: n})
					in = append(in, []string{from, to}[i])
				}
			}
		}
		return len(diff.Changes), wire.ListBytes(replication.ListPage{Objects: sides}), err
	})
	if err != nil {
		return err
	}
	refused, err := s.Guard.PermitSnapshotReads(c, bucket, sides, func(i int) string {
		if in[i] == "" {
			return ""
		}
		return snapview.Key(in[i], sides[i].Key)
	})
	if err != nil {
		return err
	}
	next := 0
	side := func(n *object.Inode) *api.Object {
		if n == nil {
			return nil
		}
		o := wire.ListedObject(bucket, sides[next])
		if refused[next] != nil {
			guard.ConcealObject(&o)
		}
		next++
		return &o
	}
	out := api.SnapshotDiff{Changes: make([]api.SnapshotChange, len(diff.Changes)), Cursor: wire.EncodeCursor(diff.Next)}
	for i, change := range diff.Changes {
		first := next
		out.Changes[i] = api.SnapshotChange{Key: api.Name(change.Key), Kind: string(change.Kind), From: api.Name(change.From),
			Old: side(change.Old), New: side(change.New)}
		ranges := []api.ChangedRange{}
		for _, r := range diff.Ranges[change.Key] {
			if cmp.Or(refused[first:next]...) == nil {
				ranges = append(ranges, api.ChangedRange(r))
			}
		}
		if diff.Ranges != nil {
			out.Ranges = append(out.Ranges, ranges)
		}
	}
	return s.IO.WriteJSON(c, http.StatusOK, out)
}
