package integration

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

func TestQuotaCostsFewRequests(t *testing.T) {
	need.Long(t)
	t.Parallel()
	need.FUSE(t)
	n, src := nodeIn(t, need.MemoryDir(t)), t.TempDir()
	check(t, n.Start(t.Context()))
	sh(t, src, `for d in $(seq 12); do mkdir -p $d/0; head -c 40000 /dev/urandom > $d/large; for i in $(seq 24); do echo $d$i > $d/$i; done; done`)
	buckets := 0
	// costs returns the requests of a copy, a cold read and a removal.
	costs := func(quota, options []string) (sums [3]int) {
		buckets++
		bucket := fmt.Sprint("box", buckets)
		if cli(t, n, "mb", bucket); quota != nil {
			cli(t, n, append([]string{"bucket", "quota", bucket}, quota...)...)
		}
		for i, script := range []string{`ls; cp -a "$1" tree; sync .`, `tar c tree | wc -c`, `rm -rf tree; sync .`} {
			m := mount(t, n, bucket, options...)
			counts := requestsOf(t, n, func() { sh(t, m.Dir, script, src) })
			for _, count := range counts {
				sums[i] += count
			}
			t.Log(quota, options, counts)
			check(t, m.Unmount())
		}
		return sums
	}
	for _, options := range [][]string{{"--writeback"}, nil} {
		// On a slow machine, leases lapse and batches fall due.
		check(t, harness.Poll(t.Context(), 2*time.Minute, func() error {
			plain, limited := costs(nil, options), costs([]string{"--bytes", "16M", "--files", "5000"}, options)
			for i := range plain {
				if limited[i]*10 > plain[i]*12 || options == nil && limited[i] > plain[i]+30 {
					return fmt.Errorf("with %v, a quota makes %v requests of %v", options, limited, plain)
				}
			}
			return nil
		}))
	}
}

// Two mounts with --writeback fill a quota. Only creat and write fail, and all that they accept is stored.
func TestQuotaNeverFailsTheQueue(t *testing.T) { // not in parallel: each process that another test starts would flush the open files
	need.FUSE(t)
	n := nodeIn(t, need.MemoryDir(t))
	check(t, n.Start(t.Context()))
	const size = 1000
	for bucket, quota := range map[string][]string{"files": {"--files", "302"}, "bytes": {"--bytes", fmt.Sprint(300 * size)}} {
		cli(t, n, "mb", bucket)
		cli(t, n, append([]string{"bucket", "quota", bucket}, quota...)...)
		mounts := []*harness.Mount{mount(t, n, bucket, "--writeback"), mount(t, n, bucket, "--writeback")}
		stored := make(chan int)
		for i, m := range mounts {
			sh(t, m.Dir, `ls; mkdir $1`, fmt.Sprint(i))
		}
		for i, m := range mounts {
			go func() { stored <- fillWithFiles(t, fmt.Sprint(m.Dir, "/", i), size) }()
		}
		sum := <-stored + <-stored
		for _, m := range mounts {
			check(t, errors.Join(syncPath(m.Dir), m.Unmount()))
		}
		if found := sh(t, mount(t, n, bucket).Dir, `find . -size 1000c | wc -l`); sum != 300 || found != "300\n" {
			t.Errorf("a quota of %s took 300 files: %d were accepted, and %q are stored", bucket, sum, found)
		}
	}
}

// fillWithFiles writes new files until the quota refuses one, and returns how many it has accepted.
func fillWithFiles(t *testing.T, dir string, size int) (count int) {
	for ; count < 1000; count++ {
		f, err := os.Create(fmt.Sprint(dir, "/", count))
		if err == nil {
			_, err = f.Write(make([]byte, size))
			if err := f.Close(); err != nil {
				t.Errorf("close: %v", err)
			}
		}
		if err != nil {
			if !errors.Is(err, syscall.EDQUOT) {
				t.Error(err)
			}
			break
		}
	}
	return count
}

func TestOverwritesInAVersionedBucketNeedQuota(t *testing.T) {
	n, m := mounted(t)
	cli(t, n, "bucket", "versioning", "box", "on")
	cli(t, n, "bucket", "quota", "box", "--bytes", "3M")
	check(t, os.WriteFile(m.Dir+"/file", make([]byte, 2<<20), 0o600))
	f := opened(t, m.Dir+"/file")
	_, err := f.Write(make([]byte, 1<<20))
	check(t, err)
	if _, err = f.Write(make([]byte, 4096)); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("an overwrite beyond the quota: %v", err)
	}
	check(t, f.Close())
}
