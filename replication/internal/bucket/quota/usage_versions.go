package quota

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
	"github.com/skshohagmiah/bucketdb/replication/internal/txn"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// No record counts versions, so their names are read, in the background and only on demand.
const (
	maxCounted = 100_000 // buckets whose counts are cached
	// A count is reused for restFactor times as long as it took.
	restFactor = 50
	// countWait is how long a caller waits for new counts.
	countWait = time.Second
)

type versionCount struct {
	count   int64
	counted bool
	expires time.Time
	running chan struct{} // closed when the walk ends; nil if there is none
}

// Versions returns how many noncurrent versions and delete markers some buckets have. It omits those
// whose first count takes longer than a second; a later call has them.
func (rep *Reporter) Versions(ctx context.Context, roots []object.InodeID) map[object.InodeID]int64 {
	ctx, cancel := context.WithTimeout(ctx, countWait)
	defer cancel()
	for _, done := range rep.startCounts(roots) {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	rep.mu.Lock()
	defer rep.mu.Unlock()
	counts := map[object.InodeID]int64{}
	for _, root := range roots {
		if c, found := rep.versions.Peek(root); found && c.counted {
			counts[root] = c.count
		} else if rep.Cluster.Versioning(root) == nil {
			counts[root] = 0
		}
	}
	return counts
}

// startCounts renews the counts that have expired, and returns the walks that are running.
func (rep *Reporter) startCounts(roots []object.InodeID) (running []chan struct{}) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	for _, root := range roots {
		if rep.Cluster.Versioning(root) == nil {
			continue
		}
		c, found := rep.versions.Get(root)
		if !found {
			c = &versionCount{}
			rep.versions.Add(root, c)
		}
		if c.running == nil && !time.Now().Before(c.expires) {
			c.running = make(chan struct{})
			rep.Background.Go(func() { rep.renew(root, c) })
		}
		if c.running != nil {
			running = append(running, c.running)
		}
	}
	return running
}

func (rep *Reporter) renew(root object.InodeID, c *versionCount) {
	began, count := time.Now(), int64(0)
	first, _, err := rep.readPage(root, paths.Names{From: paths.VersionsDir, Limit: 1})
	if len(first) == 1 && first[0].Name == paths.VersionsDir {
		count, err = rep.countFiles(first[0].Inode)
	}
	rep.Background.LogFailure("counting a bucket's versions", err)
	rep.mu.Lock()
	defer rep.mu.Unlock()
	if err == nil {
		c.count, c.counted, c.expires = count, true, time.Now().Add(restFactor*time.Since(began))
	}
	close(c.running)
	c.running = nil
}

func (rep *Reporter) countFiles(dir object.InodeID) (count int64, _ error) {
	for names := (paths.Names{Limit: types.DefaultListLimit}); ; {
		entries, stored, err := rep.readPage(dir, names)
		for _, e := range entries {
			files := int64(1)
			if e.Type == object.TypeDirectory && err == nil {
				files, err = rep.countFiles(e.Inode)
			}
			count += files
		}
		if err != nil || len(entries) < names.Limit {
			return count, err
		}
		names.From = stored[len(stored)-1] + "\x00"
	}
}

// readPage takes turns with the other walks. A directory that was deleted is empty.
func (rep *Reporter) readPage(dir object.InodeID, names paths.Names) ([]object.DirEntry, []string, error) {
	rep.reading <- struct{}{}
	defer func() { <-rep.reading }()
	ctx := txn.PassClaims(rep.Background.Context())
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	_, entries, stored, err := rep.Paths.WithVersions().ReadEntries(ctx, nil, dir, names, false, false)
	return entries, stored, types.IgnoreStale(err)
}
