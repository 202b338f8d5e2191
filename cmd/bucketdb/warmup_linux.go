package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/localfs"
	"github.com/skshohagmiah/bucketdb/internal/diskcache"
	"github.com/skshohagmiah/bucketdb/internal/warmup"
)

// warmupRange is how much of a file one job caches.
const warmupRange = 8 * warmup.MaxLength

func (a *app) warmupCommand() *cobra.Command {
	var quiet bool
	var jobs int
	c := &cobra.Command{
		Use:   "warmup PATH...",
		Short: "Fill a mount's cache directory with files",
		Long: `Put the content of the given files, and of all files below the given directories, into the
--cache-dir of their mount. Reading them then fetches no content from the nodes, until they change
or are evicted. What is cached already is verified and not fetched again.

All paths must be on one mount. Symlinks and other mounts below them are not followed. Nothing is
cached unless all files fit into three quarters of --cache-size, which is what an eviction leaves.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if jobs < 1 {
				return cli.Usagef("--jobs is %d; it must be at least 1", jobs)
			}
			plan, err := planWarmup(c.Context(), args)
			if err != nil {
				return err
			}
			bar := cli.NewProgress(a.io.err, "warmup", quiet || a.asJSON)
			result, err := plan.run(c.Context(), jobs, bar)
			bar.Done(err != nil)
			switch {
			case err != nil:
				return warmupAdvice(err)
			case a.asJSON:
				return a.printJSON(result)
			case !quiet:
				_, err = fmt.Fprintf(a.io.out, "Cached files: %d, with %s. Fetched: %s.\n",
					result.Files, cli.Bytes(uint64(result.Bytes)), cli.Bytes(uint64(result.Fetched)))
			}
			return err
		},
	}
	f := c.Flags()
	f.IntVarP(&jobs, "jobs", "j", 2*defaultJobs, "number of parallel transfers")
	f.BoolVarP(&quiet, "quiet", "q", false, "show neither progress nor the result")
	f.BoolVar(&a.asJSON, "json", false, "print the result as JSON")
	return c
}

// warmupResult is what warmup prints with --json.
type warmupResult struct {
	Files   int   `json:"files"`
	Bytes   int64 `json:"bytes"`
	Fetched int64 `json:"fetched_bytes"` // those that were not cached before
}

// warmupPlan lists the files to cache, which are all on one mount.
type warmupPlan struct {
	device           uint64
	capacity         int64
	seen             map[uint64]bool // inodes
	files            []warmupFile
	bytes, footprint int64
}

type warmupFile struct {
	path string
	size int64
}

// planWarmup finds the files, and checks that they fit.
func planWarmup(ctx context.Context, paths []string) (*warmupPlan, error) {
	p := &warmupPlan{seen: map[uint64]bool{}}
	for i, path := range paths {
		device, capacity, err := cacheOf(path)
		if err != nil {
			return nil, err
		}
		if i > 0 && device != p.device {
			return nil, cli.Usagef("%s and %s are on different mounts; warm up one at a time", paths[0], path)
		}
		p.device, p.capacity = device, capacity
	}
	for _, path := range paths {
		if err := p.add(ctx, path); err != nil {
			return nil, err
		}
	}
	if p.footprint > p.capacity {
		return nil, cli.Advise(fmt.Errorf("the files do not fit: they need %s, and the cache directory keeps %s", cli.Bytes(uint64(p.footprint)), cli.Bytes(uint64(p.capacity))),
			"It keeps three quarters of --cache-size, or less on a full disk. Raise that, or name fewer files.")
	}
	return p, nil
}

// cacheOf returns the device number of a path's mount, and the capacity of its cache directory.
func cacheOf(path string) (device uint64, capacity int64, err error) {
	info, err := os.Stat(path)
	if err != nil {
		return 0, 0, err
	}
	if !info.IsDir() && !info.Mode().IsRegular() {
		return 0, 0, fmt.Errorf("%s is neither a regular file nor a directory", path)
	}
	f, err := os.Open(path)
	if err != nil {
		return 0, 0, err
	}
	defer f.Close()
	var where unix.Statfs_t
	if err := unix.Fstatfs(int(f.Fd()), &where); err != nil {
		return 0, 0, &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	if where.Type != unix.FUSE_SUPER_MAGIC {
		return 0, 0, cli.Advise(fmt.Errorf("%s is not on a BucketDB mount", path), "Name a path below the directory of 'bucketdb mount --cache-dir'.")
	}
	reply, err := warmup.Call(f, 0, 0)
	switch {
	case errors.Is(err, warmup.ErrNoCache):
		err = cli.Advise(fmt.Errorf("the mount of %s has no cache directory", path), "Mount it with --cache-dir DIR.")
	case errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.ENOSYS):
		err = cli.Advise(fmt.Errorf("%s is not on a BucketDB mount that supports warmup", path), "If an older release mounted it, mount it again.")
	}
	return info.Sys().(*syscall.Stat_t).Dev, reply.Capacity, err
}

// add lists the regular files at and below a path, each inode once.
func (p *warmupPlan) add(ctx context.Context, root string) error {
	root, err := filepath.EvalSymlinks(root)
	if err != nil {
		return err
	}
	return filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err = cmp.Or(ctx.Err(), err); err == nil {
			info, err = e.Info()
		}
		if err != nil {
			return localfs.IgnoreMissing(err)
		}
		stat := info.Sys().(*syscall.Stat_t)
		switch {
		case stat.Dev != p.device && e.IsDir():
			return fs.SkipDir
		case stat.Dev == p.device && info.Mode().IsRegular() && !p.seen[stat.Ino]:
			p.seen[stat.Ino] = true
			p.files = append(p.files, warmupFile{path, info.Size()})
			p.bytes += info.Size()
			if p.footprint += diskcache.Footprint(info.Size()); p.footprint < 0 {
				return errors.New("the files do not fit: they need more than 8 EiB")
			}
		}
		return nil
	})
}

func (p *warmupPlan) run(ctx context.Context, jobs int, bar *cli.Progress) (warmupResult, error) {
	bar.Expect(p.bytes)
	var fetched atomic.Int64
	gone := make([]atomic.Bool, len(p.files)) // removed or renamed since they were listed
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(jobs)
	for i, file := range p.files {
		for from := int64(0); from < file.size && gctx.Err() == nil; from += warmupRange {
			g.Go(func() error {
				n, err := file.cache(gctx, from, bar)
				fetched.Add(n)
				if errors.Is(err, fs.ErrNotExist) {
					gone[i].Store(true)
					return nil
				}
				return err
			})
		}
	}
	err := cmp.Or(g.Wait(), ctx.Err())
	result := warmupResult{Fetched: fetched.Load()}
	for i, file := range p.files {
		if !gone[i].Load() {
			result.Files++
			result.Bytes += file.size
		}
	}
	return result, err
}

// cache caches one warmupRange.
func (w warmupFile) cache(ctx context.Context, from int64, bar *cli.Progress) (fetched int64, err error) {
	// The flags protect against a symlink or FIFO that has taken the file's name.
	f, err := os.OpenFile(w.path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	for end := min(from+warmupRange, w.size); from < end; from += warmup.MaxLength {
		reply, err := warmup.Call(f, from, warmup.MaxLength)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return fetched, err
		}
		fetched += reply.Fetched
		bar.Add(min(warmup.MaxLength, end-from))
	}
	return fetched, nil
}

func warmupAdvice(err error) error {
	var failed *fs.PathError
	switch {
	case !errors.As(err, &failed):
	case errors.Is(err, warmup.ErrFull):
		return cli.Advise(fmt.Errorf("the cache directory did not accept %s", failed.Path), "Check its disk and the mount's log. Another run continues where this one ended.")
	case errors.Is(err, warmup.ErrChanged):
		return cli.Advise(fmt.Errorf("%s has changed during the warmup", failed.Path), "Another run continues where this one ended.")
	}
	return err
}
