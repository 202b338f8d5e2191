package replication_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"runtime"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// BenchmarkFootprint measures what a file takes on a node, for "Sizing" in docs/operate/cluster.md. The
// number of files is that of -benchtime, such as 200000x.
func BenchmarkFootprint(b *testing.B) {
	for _, size := range []int{0, 4 << 10, object.MaxInline + 1} {
		b.Run(fmt.Sprint(size, "B"), func(b *testing.B) {
			n := OpenNode(b, Config{Config: replication.Config{NodeID: "n1", MetadataPath: b.TempDir(), StoragePaths: []string{b.TempDir()}, Logger: slog.New(slog.DiscardHandler)}})
			_, err := n.CreateBucket(b.Context(), "box", "")
			Must(b, err)
			fill := func(from, to int) (heapMiB float64) {
				var g errgroup.Group
				g.SetLimit(64)
				for i := from; i < to; i++ {
					g.Go(func() error {
						random := RandomBytes(int64(i), 10+size)
						_, err := n.Put(b.Context(), "box", fmt.Sprintf("%d/%x", i/1000, random[:10]), bytes.NewReader(random[10:]), replication.PutOptions{Size: int64(size)})
						return err
					})
				}
				Must(b, g.Wait())
				Must(b, n.Parts.Meta.Flush(b.Context()))
				var stats runtime.MemStats
				runtime.GC()
				runtime.ReadMemStats(&stats)
				return float64(stats.HeapAlloc >> 20)
			}
			b.ReportMetric(fill(0, b.N/2), "heap-MiB-at-half")
			b.ReportMetric(fill(b.N/2, b.N), "heap-MiB")
			space, err := n.Parts.Meta.Space()
			Must(b, err)
			b.ReportMetric(float64(space.TableBytes)/float64(b.N), "metadata-B/file")
		})
	}
}
