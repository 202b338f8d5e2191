package wal

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
)

func TestSlowestSyncShowsADiskThatHangs(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		disk := sim.NewDisk(t)
		o := Options{FS: disk.Mount(sim.Net(t).Local.NewProcess()), Dir: disk.Dir + "/wal"}
		l, err := Open(o)
		must(t, err)
		must(t, l.Group(1).StoreLog(&raft.Log{Index: 1, Term: 1, Data: []byte("entry")}))
		disk.SetSyncLatency(3 * time.Second)
		synced := make(chan error)
		go func() { synced <- l.Sync() }()
		time.Sleep(time.Second)
		during := l.SlowestSync()
		must(t, <-synced)
		if after, later := l.SlowestSync(), l.SlowestSync(); during != time.Second || after != 3*time.Second || later != 0 {
			t.Errorf("the slowest sync was %v during one of 3 s, %v after it, and then %v", during, after, later)
		}
		if quickest, later := l.QuickestSync(), l.QuickestSync(); quickest == 0 || quickest >= time.Second || later != 0 {
			t.Errorf("the quickest sync was %v, and then %v", quickest, later)
		}
		must(t, l.Close())
		l, err = Open(o)
		must(t, err)
		must(t, l.Group(1).GetLog(1, new(raft.Log)))
		must(t, l.Close())
	})
}
