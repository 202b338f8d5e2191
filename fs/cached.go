package fs

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skshohagmiah/bucketdb/fs/diskcache"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// openDisk opens the cache directory, where one is wanted.
func (o Options) openDisk() (*diskcache.Cache, error) {
	if o.CacheDir == "" {
		return nil, nil
	}
	c, err := diskcache.Open(o.CacheDir, o.CacheBytes, o.Logger)
	if err != nil {
		return nil, object.Errorf(object.KindOf(err), "the cache directory cannot be used; name another, or none: %w", err)
	}
	return c, nil
}

// useDisk has what is read kept in a cache directory. It is called before the first request.
func (f *filesystem) useDisk(c *diskcache.Cache) {
	if c == nil {
		return
	}
	f.disk = c
	count := func(name, help string, value func(diskcache.Stats) int64) {
		f.metrics.registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "bucketdb_mount_cache_" + name + "_total", Help: help},
			func() float64 { return float64(value(c.Stats())) }))
	}
	count("hits", "Reads that the cache directory had all bytes of.", func(s diskcache.Stats) int64 { return s.Hits })
	count("misses", "Reads for which the cluster was asked, the cache directory having none or a part.", func(s diskcache.Stats) int64 { return s.Misses })
	count("hit_bytes", "Bytes that came from the cache directory.", func(s diskcache.Stats) int64 { return s.HitBytes })
	count("evicted_bytes", "Bytes that were dropped from the cache directory to make room.", func(s diskcache.Stats) int64 { return s.Evicted })
	count("damaged", "Blocks of the cache directory that had a wrong checksum and were dropped.", func(s diskcache.Stats) int64 { return s.Damaged })
	count("failed_bytes", "Bytes that the disk of the cache directory did not take.", func(s diskcache.Stats) int64 { return s.Failed })
	f.metrics.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "bucketdb_mount_cache_bytes",
		Help: "Bytes that the cache directory takes, of all mounts that share it."}, func() float64 { return float64(c.Stats().Bytes) }))
}

// closeDisk ends the use of the cache directory; what it keeps is there for the next mount.
func (f *filesystem) closeDisk() {
	if f.disk == nil {
		return
	}
	if err := f.disk.Close(); err != nil {
		f.log.Warn("the cache directory was not closed well", "error", err)
	}
}

// contentOf names the bytes of the version that a record is of.
func contentOf(n *object.Inode) diskcache.Content {
	return diskcache.Content{Inode: uint64(n.ID), Version: n.Version, Size: n.Size, Born: n.Btime, Mtime: n.Mtime}
}

// kept fills dst from the cache directory, as far as that has the bytes from off on of the version that a record is
// of, and returns how far. Of a version that is not the file's any more there are none: the cluster, which is asked
// then, refuses it, and the reader starts over.
func (f *filesystem) kept(ctx context.Context, fl *file, of *object.Inode, off int64, dst []byte) int {
	if f.disk == nil {
		return 0
	}
	n := f.disk.Read(contentOf(of), off, dst)
	if n == 0 || !f.isCurrent(ctx, fl, of) {
		return 0
	}
	return n
}

// keep puts what the cluster told of a version into the cache directory: the bytes before end.
func (f *filesystem) keep(of *object.Inode, end int64, fresh []byte) {
	if f.disk != nil && len(fresh) > 0 {
		f.disk.Write(contentOf(of), end-int64(len(fresh)), fresh)
	}
}

// isCurrent reports whether an open file is still of a version, as far as a record says that is
// no older than one may be believed; else it asks for one.
func (f *filesystem) isCurrent(ctx context.Context, fl *file, of *object.Inode) bool {
	if told, _ := f.nodes.told(of.ID); told != nil { // nobody else changed it
		fl.mu.Lock()
		defer fl.mu.Unlock()
		return fl.base.Version == of.Version
	}
	asked, until := f.nodes.asking(), time.Now().Add(f.ttl())
	n, err := f.b.GetAttr(ctx, of.ID)
	if err != nil || n.Version != of.Version {
		return false
	}
	fl.mu.Lock()
	fl.learn(n)
	fl.mu.Unlock()
	f.nodes.tell(n, asked, until)
	return true
}
