//go:build linux

package csidriver

import (
	"context"
	"crypto/sha256"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// snapshotPrefix begins the names of the snapshots that the driver takes, and may delete.
const snapshotPrefix = "csi-"

var snapshotID = regexp.MustCompile(`^([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])@([A-Za-z0-9][A-Za-z0-9._-]{0,127})$`)

// snapshot is a snapshot of a bucket.
type snapshot struct{ bucket, name string }

func (s snapshot) id() string { return s.bucket + "@" + s.name }

// parseSnapshot reads a snapshot ID, BUCKET@NAME. A malformed one names no snapshot: NotFound.
func parseSnapshot(id string) (snapshot, error) {
	if id == "" {
		return snapshot{}, missing("snapshot ID")
	}
	parts := snapshotID.FindStringSubmatch(id)
	if parts == nil {
		return snapshot{}, status.Errorf(codes.NotFound, "%q is not a snapshot ID: write BUCKET@NAME", id)
	}
	return snapshot{parts[1], parts[2]}, nil
}

// snapshotFor names a snapshot in the cluster: like the request's, where that is possible. IDs stay
// within the specification's 128 bytes.
func snapshotFor(name string) string {
	if plainName.MatchString(name) && len(name) <= 60 {
		return snapshotPrefix + name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%s_%x", snapshotPrefix, sum[:20])
}

// parseSource reads the ID of a volume that is to be copied.
func parseSource(id string) (bucket string, err error) {
	v, err := parseVolume(id)
	if err == nil && v.prefix != "" {
		err = invalid("%s is a directory, and only a bucket has snapshots and clones", id)
	}
	return v.bucket, err
}

// describe converts a snapshot. Its size is the volume's capacity, which is enough to restore it.
func describe(b api.Bucket, s api.Snapshot) *csi.Snapshot {
	return &csi.Snapshot{SnapshotId: snapshot{string(b.Name), s.Name}.id(), SourceVolumeId: string(b.Name),
		SizeBytes: quotaOf(b).Bytes, CreationTime: timestamppb.New(s.Created), ReadyToUse: true}
}

// isMissing reports whether an error says that a volume or a snapshot does not exist.
func isMissing(err error) bool { return status.Code(asStatus(err)) == codes.NotFound }

// takeSnapshot creates a snapshot, or returns the one that has its name.
func takeSnapshot(ctx context.Context, client *api.Client, s snapshot) (api.Snapshot, error) {
	taken, err := client.CreateSnapshot(ctx, s.bucket, s.name)
	if !object.IsKind(err, object.KindExists) {
		return taken, err
	}
	r, err := client.OpenSnapshot(ctx, s.bucket, s.name)
	if err != nil {
		return taken, err
	}
	return r.Snapshot(), nil
}

func (c *controller) CreateSnapshot(ctx context.Context, r *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	if r.Name == "" {
		return nil, missing("name")
	}
	bucket, err := parseSource(r.SourceVolumeId)
	if err != nil {
		return nil, err
	}
	for key := range r.Parameters {
		if !strings.HasPrefix(key, "csi.storage.k8s.io/") {
			return nil, invalid("there is no parameter %q; snapshots have none", key)
		}
	}
	s := snapshot{bucket, snapshotFor(r.Name)}
	end, err := c.snapshots.begin(s.name)
	if err != nil {
		return nil, err
	}
	defer end()
	var made *csi.Snapshot
	err = c.withBucket(bucket, r.Secrets, func(client *api.Client) error {
		b, err := client.Bucket(ctx, bucket)
		if err != nil {
			return err
		}
		if err := checkNameIsFree(ctx, client, s); err != nil {
			return err
		}
		taken, err := takeSnapshot(ctx, client, s)
		made = describe(b, taken)
		return err
	})
	if err != nil {
		return nil, err
	}
	c.Logger.Info("created a snapshot", "snapshot", s.id())
	return &csi.CreateSnapshotResponse{Snapshot: made}, nil
}

// checkNameIsFree fails if another volume has a snapshot of that name. It queries each bucket.
func checkNameIsFree(ctx context.Context, client *api.Client, s snapshot) error {
	buckets, err := client.Buckets(ctx)
	for _, b := range buckets {
		if string(b.Name) == s.bucket {
			continue
		}
		// A bucket that cannot respond must not keep the others from having snapshots.
		if _, err := client.OpenSnapshot(ctx, string(b.Name), s.name); err == nil {
			return status.Errorf(codes.AlreadyExists, "the snapshot %s exists, of the volume %s", s.name, b.Name)
		}
	}
	return err
}

func (c *controller) DeleteSnapshot(ctx context.Context, r *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	s, err := parseSnapshot(r.SnapshotId)
	if err == nil {
		err = c.withBucket(s.bucket, r.Secrets, func(client *api.Client) error {
			if strings.HasPrefix(s.name, snapshotPrefix) {
				c.Logger.Info("deleting a snapshot", "snapshot", s.id())
				return client.DeleteSnapshot(ctx, s.bucket, s.name)
			}
			if _, err := client.OpenSnapshot(ctx, s.bucket, s.name); err != nil {
				return err
			}
			return status.Errorf(codes.FailedPrecondition,
				"the driver did not take %s and does not delete it; use the deletion policy Retain", s.id())
		})
	}
	if err != nil && !isMissing(err) {
		return nil, err
	}
	return &csi.DeleteSnapshotResponse{}, nil
}

// ListSnapshots lists by bucket and name. A token is the ID of the last snapshot on a page.
func (c *controller) ListSnapshots(ctx context.Context, r *csi.ListSnapshotsRequest) (*csi.ListSnapshotsResponse, error) {
	after, err := parseSnapshot(r.StartingToken)
	switch {
	case r.StartingToken != "" && err != nil:
		return nil, status.Errorf(codes.Aborted, "%q is not a token of this driver; list from the start", r.StartingToken)
	case r.MaxEntries < 0:
		return nil, invalid("the maximum number of entries is negative")
	}
	client, err := c.Dial.client(r.Secrets)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	buckets, err := client.Buckets(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(buckets, func(a, b api.Bucket) int { return strings.Compare(string(a.Name), string(b.Name)) })
	page := &csi.ListSnapshotsResponse{}
	for _, b := range buckets {
		name := string(b.Name)
		if name < after.bucket || r.SourceVolumeId != "" && r.SourceVolumeId != name ||
			r.SnapshotId != "" && !strings.HasPrefix(r.SnapshotId, name+"@") {
			continue
		}
		all, err := client.Snapshots(ctx, name, false)
		if err != nil && !isMissing(err) {
			return nil, err
		}
		slices.SortFunc(all, func(a, b api.Snapshot) int { return strings.Compare(a.Name, b.Name) })
		for _, s := range all {
			entry := describe(b, s)
			if name == after.bucket && s.Name <= after.name || r.SnapshotId != "" && r.SnapshotId != entry.SnapshotId {
				continue
			}
			if r.MaxEntries > 0 && len(page.Entries) == int(r.MaxEntries) {
				page.NextToken = page.Entries[r.MaxEntries-1].Snapshot.SnapshotId
				return page, nil
			}
			page.Entries = append(page.Entries, &csi.ListSnapshotsResponse_Entry{Snapshot: entry})
		}
	}
	return page, nil
}

// checkNoSnapshots fails if a bucket has snapshots that would keep it after its files are gone.
func checkNoSnapshots(ctx context.Context, client *api.Client, bucket string) error {
	all, err := client.BlockingSnapshots(ctx, bucket)
	if len(all) > 0 {
		return status.Errorf(codes.FailedPrecondition,
			"the volume %s has %d snapshots, among them %s; delete them first", bucket, len(all), all[0].Name)
	}
	return err
}
