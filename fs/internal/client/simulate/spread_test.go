package simulate

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A default mount pays for the spreading with a transaction for each directory that leaves its parent.
func TestCopiedTreeSpreadsOverThePartitions(t *testing.T) {
	sim.RunSerial(t, func(t *testing.T) {
		s := &scenario{t: t, quota: true, rng: rand.New(rand.NewPCG(7, 0))}
		s.startCluster()
		p := s.newProgram(s.mount("plain", false, s.users[1]))
		defer p.mount.unmount()
		const size = 100
		dirs, files, before := []object.InodeID{s.root}, map[object.PartitionID]int{}, s.commits()
		for i := range size {
			at := object.Spot{Dir: dirs[i/3], Name: fmt.Sprint(subdir, i)}
			p.mkdir(at)
			dirs = append(dirs, p.find(at))
			file := object.Spot{Dir: dirs[i+1], Name: "0"}
			p.create(file, func(d descriptor) { d.write("text", false) })
			files[p.find(file).Partition()]++
		}
		commits := s.commits() - before
		status, err := s.cluster.Nodes[0].Store().Status(t.Context())
		must(t, err)
		t.Logf("%d commits; files by partition: %v", commits, files)
		if want := len(status.Partitions) - 1; len(files) != want || slices.Max(slices.Collect(maps.Values(files))) > size*4/5 {
			t.Errorf("want files in all %d partitions beside the control group, and none with nearly all", want)
		}
		const mkdir, file, grants = 3, 2, 30
		if most := int64(size*(mkdir+file) + grants); p.failures > 0 || commits > most {
			t.Errorf("%d calls failed; want none, and at most %d commits", p.failures, most)
		}
	})
}
