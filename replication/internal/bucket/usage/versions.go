package usage

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/internal/tree/paths"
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
func (svc *Service) Versions(ctx context.Context, roots []object.InodeID) map[object.InodeID]int64 {
	ctx, cancel := context.WithTimeout(ctx, countWait)
	defer cancel()
	for _, done := range svc.startCounts(roots) {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	svc.mu.Lock()
	defer svc.mu.Unlock()
	counts := map[object.InodeID]int64{}
	for _, root := range roots {
		if c, found := svc.versions.Peek(root); found && c.counted {
			counts[root] = c.count
		} else if svc.Cluster.Versioning(root) == nil {
			counts[root] = 0
		}
	}
	return counts
}

// startCounts renews the counts that have expired, and returns the walks that are running.
func (svc *Service) startCounts(roots []object.InodeID) (running []chan struct{}) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	for _, root := range roots {
		if svc.Cluster.Versioning(root) == nil {
			continue
		}
		c, found := svc.versions.Get(root)
		if !found {
			c = &versionCount{}
			svc.versions.Add(root, c)
		}
		if c.running == nil && !time.Now().Before(c.expires) {
			c.running = make(chan struct{})
			svc.Background.Go(func() { svc.renew(root, c) })
		}
		if c.running != nil {
			running = append(running, c.running)
		}
	}
	return running
}

func (svc *Service) renew(root object.InodeID, c *versionCount) {
	began, count := time.Now(), int64(0)
	first, _, err := svc.readPage(root, paths.Names{From: paths.VersionsDir, Limit: 1})
	if len(first) == 1 && first[0].Name == paths.VersionsDir {
		count, err = svc.countFiles(first[0].Inode)
	}
	svc.Background.LogFailure("counting a bucket's versions", err)
	svc.mu.Lock()
	defer svc.mu.Unlock()
	if err == nil {
		c.count, c.counted, c.expires = count, true, time.Now().Add(restFactor*time.Since(began))
	}
	close(c.running)
	c.running = nil
}

func (svc *Service) countFiles(dir object.InodeID) (count int64, _ error) {
	for names := (paths.Names{Limit: types.DefaultListLimit}); ; {
		entries, stored, err := svc.readPage(dir, names)
		for _, e := range entries {
			files := int64(1)
			if e.Type == object.TypeDirectory && err == nil {
				files, err = svc.countFiles(e.Inode)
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
func (svc *Service) readPage(dir object.InodeID, names paths.Names) ([]object.DirEntry, []string, error) {
	svc.reading <- struct{}{}
	defer func() { <-svc.reading }()
	ctx := svc.Background.Context()
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}
	_, entries, stored, err := svc.Paths.WithVersions().ReadEntries(ctx, nil, dir, names, false, false)
	return entries, stored, types.IgnoreStale(err)
}
