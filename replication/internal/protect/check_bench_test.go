package protect_test

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	Must(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkCheck reports the CPU time that three nodes together spend on each file, which has one chunk
// with a shard on each. "names" is a pass without headers, and "headers" the job with all.
// It writes several GB.
func BenchmarkCheck(b *testing.B) {
	for _, files := range []int{20_000, 200_000} {
		b.Run(fmt.Sprint(files), func(b *testing.B) {
			nodes := Members(b, 3, func(_ int, cfg *Config) { cfg.Logger = nil })
			AwaitPlacement(b, nodes[0], 3, nodes...)
			AwaitThreeReplicas(b, nodes[0])
			BucketWithScheme(b, nodes[0], "box", MustScheme(b, "rs:2+1"))
			var puts errgroup.Group
			puts.SetLimit(64)
			for i := range files {
				puts.Go(func() error {
					return PutSize(nodes[i%3], b.Context(), "box", fmt.Sprint("d", i%100, "/", i), object.MaxInline+1)
				})
			}
			Must(b, puts.Wait())
			CheckWholeAtRest(b, nodes[0])
			measure := func(name string, check func() (*replication.CheckReport, error)) {
				b.Run(name, func(b *testing.B) {
					before := cpuTime(b)
					for b.Loop() {
						if r, err := check(); err != nil || len(r.Problems) > 0 || r.Chunks != files {
							b.Fatalf("%+v, %v", r, err)
						}
					}
					b.ReportMetric(float64((cpuTime(b)-before).Microseconds())/float64(b.N*files), "cpu-µs/file")
				})
			}
			measure("names", func() (*replication.CheckReport, error) {
				limits := WholeCheck
				limits.Sums = 1 << 19 // as the job has
				return nodes[0].Parts.Checker.CheckWithin(b.Context(), limits)
			})
			measure("headers", func() (*replication.CheckReport, error) {
				s, err := nodes[0].RunCheck(b.Context(), replication.CheckOptions{Headers: true})
				return s.Report, err
			})
		})
	}
}
