package protect_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/control"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// surveys records which nodes survey each partition, and makes that take time.
type surveys struct {
	mu    sync.Mutex
	each  time.Duration
	by    map[object.PartitionID][]string
	begun int
}

func (s *surveys) watch(cfg *Config) {
	node := cfg.NodeID
	cfg.Starting = func(n *Node) {
		n.Parts.Checker.BeforeSurvey = func(ctx context.Context, p object.PartitionID) {
			s.mu.Lock()
			if s.by == nil {
				s.by = map[object.PartitionID][]string{}
			}
			s.by[p], s.begun = append(s.by[p], node), s.begun+1
			each := s.each
			s.mu.Unlock()
			_ = wait.Sleep(ctx, each) // the survey notices the end of ctx
		}
	}
}

// hurry makes the surveys that have not begun take no time.
func (s *surveys) hurry() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.each = 0
}

func (s *surveys) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.begun
}

func (s *surveys) await(t *testing.T, count int) {
	t.Helper()
	for end := time.Now().Add(10 * time.Minute); s.count() < count; time.Sleep(time.Second) {
		if time.Now().After(end) {
			t.Fatalf("%d surveys have begun, want %d", s.count(), count)
		}
	}
}

// checkedPartitions is the number of partitions of clusterToCheck, with the control group.
const checkedPartitions = 9

// clusterToCheck has three nodes, and files with names and chunks in several partitions.
func clusterToCheck(t *testing.T, s *surveys) []*Node {
	nodes := Members(t, 3, func(_ int, cfg *Config) {
		cfg.Partitions, cfg.Logger = checkedPartitions-1, nil
		s.watch(cfg)
	})
	AwaitPlacement(t, nodes[0], 3, nodes...)
	AwaitThreeReplicas(t, nodes[0])
	AwaitPlannedLeaders(t, nodes)
	_, err := nodes[0].CreateBucket(t.Context(), "box", "me")
	Must(t, err)
	spread(t, nodes[0], 6)
	for i := range 20 {
		MustPut(t, nodes[0], fmt.Sprint("d", i, "/f"), RandomBytes(int64(i), 20_000))
	}
	AwaitCopies(t, nodes)
	return nodes
}

// runCheckAt starts a client, and returns a function that waits for its result.
func runCheckAt(t *testing.T, n *Node) func() replication.CheckStatus {
	var s replication.CheckStatus
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var err error
		s, err = n.RunCheck(ctx, replication.CheckOptions{})
		done <- err
	}()
	return func() replication.CheckStatus {
		t.Helper()
		Must(t, <-done)
		return s
	}
}

func TestLeadersShareACheck(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		var s surveys
		nodes := clusterToCheck(t, &s)
		var clients []func() replication.CheckStatus
		for _, n := range slices.Concat(nodes, nodes) { // all at the same moment
			clients = append(clients, runCheckAt(t, n))
		}
		first := clients[0]()
		for _, result := range clients[1:] {
			if got := result(); got.ID != first.ID {
				t.Errorf("the checks %s and %s both ran", first.ID, got.ID)
			}
		}
		for p := range object.PartitionID(checkedPartitions) {
			if leader := LeaderOf(t, nodes, p).Config.NodeID; !slices.Equal(s.by[p], []string{leader}) {
				t.Errorf("%v surveyed partition %d, which %s leads", s.by[p], p, leader)
			}
		}
		if want, err := nodes[0].Check(t.Context()); err != nil || len(want.Problems) > 0 || !reflect.DeepEqual(first.Report, want) {
			t.Errorf("the leaders found %+v, and one node %+v, %v", first.Report, want, err)
		}
	})
}

func TestSharedCheckFindsWhatOneNodeFinds(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := clusterToCheck(t, &surveys{})
		for p := range object.PartitionID(checkedPartitions) { // whichever node leads it
			orphan := object.ChunkID{Owner: p, Upload: LiveChunks(t, nodes[0])[0].ID.Upload, Ordinal: 99}
			for _, n := range nodes[:2] {
				_, err := n.Parts.Chunks.Put(t.Context(), orphan, []byte("orphan"))
				Must(t, err)
			}
		}
		chunks := LiveChunks(t, nodes[0])
		for i, c := range chunks {
			for k, n := range nodes {
				if i == 0 || i%3 == k {
					Must(t, n.Parts.Chunks.Delete(t.Context(), c.ID))
				}
			}
		}
		last := chunks[len(chunks)-1].ID.Owner
		AwaitApplied(t, nodes...)
		for _, n := range nodes {
			forget(t, n, last, "d")
		}
		got := runCheckAt(t, nodes[0])().Report
		want, err := nodes[0].Check(t.Context())
		Must(t, err)
		kinds := map[replication.ProblemKind]int{}
		for _, r := range []*replication.CheckReport{want, got} {
			clear(kinds)
			for i, p := range r.Problems {
				r.Problems[i].Text, _, _ = strings.Cut(p.Text, " (")
				kinds[p.Kind]++
			}
		}
		if !reflect.DeepEqual(got, want) || len(got.Damaged) == 0 || kinds[replication.ProblemNames] == 0 ||
			kinds[replication.ProblemStray] != checkedPartitions || kinds[replication.ProblemMissing] != len(chunks)+2 {
			t.Errorf("the leaders found %v:\n%+v\nand one node\n%+v", kinds, got, want)
		}
	})
}

// Each node has begun its last partition when one of them stops. Two clients wait at other nodes.
func TestCheckOutlastsANodeWhileTwoClientsWait(t *testing.T) {
	for name, tc := range map[string]struct {
		victim   int
		returns  bool
		repeated int // surveys, at most
	}{
		"a leader restarts":            {victim: 1, returns: true, repeated: 1},
		"the checking node restarts":   {victim: 0, returns: true, repeated: 3},
		"a leader stays away":          {victim: 1},
		"the checking node stays away": {victim: 0},
	} {
		SimulateCase(t, name, func(t *testing.T) {
			const each = 40 * time.Second
			s := surveys{each: each}
			nodes := clusterToCheck(t, &s)
			chunks := len(LiveChunks(t, nodes[0]))
			started, err := nodes[0].StartCheck(t.Context(), replication.CheckOptions{})
			Must(t, err)
			first, second := runCheckAt(t, nodes[1-tc.victim]), runCheckAt(t, nodes[2])
			s.await(t, checkedPartitions-2)
			time.Sleep(each - 3*time.Second) // so that the others need its chunks while it is away
			s.hurry()
			Must(t, nodes[tc.victim].Close())
			if tc.returns {
				time.Sleep(5 * time.Second)
				OpenMember(t, nodes[tc.victim].Config)
			}
			a, b := first(), second()
			if a.ID != b.ID || (a.ID == started.ID) != (tc.returns || tc.victim != 0) || !reflect.DeepEqual(a.Report, b.Report) || a.Report.Chunks != chunks {
				t.Fatalf("check %s has led to %s with %+v, and to %s with %+v", started.ID, a.ID, a.Report, b.ID, b.Report)
			}
			if tc.returns && (len(a.Report.Problems) > 0 || a.Pass != 1 || s.count() > checkedPartitions+tc.repeated) {
				t.Errorf("%d passes with the surveys %v found %v", a.Pass, s.by, a.Report.Problems)
			}
			isOther := func(p replication.Problem) bool {
				return p.Kind != replication.ProblemUnchecked || !strings.Contains(p.Text, "node "+nodes[tc.victim].Config.NodeID)
			}
			if !tc.returns && (len(a.Report.Problems) == 0 || slices.ContainsFunc(a.Report.Problems, isOther)) {
				t.Errorf("without a node, the check found %v", a.Report.Problems)
			}
		})
	}
}

func jobOfCheck(n *Node) api.Job {
	all := n.LocalJobs()
	return all[slices.IndexFunc(all, func(j api.Job) bool { return j.Name == jobs.Check })]
}

func TestCheckOutlastsItsClientAndAPause(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s, cfg := surveys{each: 10 * time.Second}, NewConfig(t)
		s.watch(&cfg)
		n, ctx := NodeWith(t, cfg)
		spread(t, n, 2)
		_, err := n.LastCheck(ctx)
		assert.Kind(t, err, object.KindNotFound)
		brief, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if _, err := n.RunCheck(brief, replication.CheckOptions{}); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		s.await(t, 4)
		if job := jobOfCheck(n); job.State != api.JobRunning || job.Backlog != checkedPartitions-3 {
			t.Errorf("the job is %+v", job)
		}
		status, err := n.StartCheck(ctx, replication.CheckOptions{})
		if err != nil || status.Stage != "survey" || status.Done != 3 || status.Total != checkedPartitions || status.Pass != 1 {
			t.Errorf("the progress is %+v, %v", status, err)
		}

		_, err = n.PauseJob(ctx, jobs.Check, true)
		Must(t, err)
		_, err = n.AwaitCheck(ctx, status.ID)
		assert.Kind(t, err, object.KindConflict)
		_, err = n.RunCheck(ctx, replication.CheckOptions{})
		assert.Kind(t, err, object.KindConflict)
		_, err = n.PauseJob(ctx, jobs.Check, false)
		Must(t, err)
		later := runCheckAt(t, n)
		done := attachToCheck(t, n, status.ID)
		if len(done.Report.Problems) > 0 {
			t.Errorf("it is %+v", done)
		}
		if done = later(); done.ID == status.ID || s.count() != 2*checkedPartitions+1 {
			t.Errorf("a client that came during the check has got %+v, after the surveys %v", done, s.by)
		}

		Must(t, n.Close())
		n = OpenNode(t, cfg)
		if last, err := n.LastCheck(ctx); err != nil || last.ID != done.ID || !reflect.DeepEqual(last.Report, done.Report) {
			t.Errorf("after a restart the last check is %+v, %v", last, err)
		}
		Must(t, n.Close())
		Must(t, os.WriteFile(filepath.Join(cfg.MetadataPath, "CHECK"), []byte("damaged beyond repair"), 0o600))
		cfg.Logger = nil
		n = OpenNode(t, cfg)
		s.hurry()
		WaitFor(t, "the job's task", func() bool { return jobOfCheck(n).State == api.JobIdle })
		_, err = n.RunJob(ctx, jobs.Check, "")
		Must(t, err)
		Eventually(t, "a report of the requested run", func() error {
			_, err := n.LastCheck(ctx)
			return err
		})
	})
}

func TestCanceledCheckFailsItsClientsAndStaysEnded(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s, ctx := surveys{each: 10 * time.Second}, t.Context()
		nodes := clusterToCheck(t, &s)
		last := runCheckAt(t, nodes[0])()
		_, err := nodes[1].CancelCheck(ctx)
		assert.Kind(t, err, object.KindNotFound)

		started, err := nodes[0].StartCheck(ctx, replication.CheckOptions{})
		Must(t, err)
		failures := make(chan error, 2)
		for _, n := range nodes[:2] {
			go func() {
				_, err := n.RunCheck(ctx, replication.CheckOptions{})
				failures <- err
			}()
		}
		s.await(t, checkedPartitions+4)
		if canceled, err := nodes[2].CancelCheck(ctx); err != nil || canceled.ID != started.ID || canceled.Ended.IsZero() {
			t.Fatalf("canceled %+v, %v", canceled, err)
		}
		begun := s.count()
		for range cap(failures) {
			if err := <-failures; !object.IsKind(err, object.KindConflict) || !strings.Contains(err.Error(), "an administrator has canceled it") {
				t.Errorf("a client has got %v", err)
			}
		}
		wantEnded := func(n *Node) {
			t.Helper()
			WaitFor(t, "an idle job", func() bool { return jobOfCheck(n).State == api.JobIdle })
			if got, err := n.AwaitCheck(ctx, started.ID); err != nil || got.Error == "" || s.count() != begun {
				t.Errorf("after %d more surveys it is %+v, %v", s.count()-begun, got, err)
			}
			if got, err := n.LastCheck(ctx); err != nil || got.ID != last.ID || got.Report == nil {
				t.Errorf("the last check is %+v, %v", got, err)
			}
		}
		wantEnded(nodes[0])
		Must(t, nodes[0].Close())
		n := OpenMember(t, nodes[0].Config)
		wantEnded(n)

		// A paused check can be canceled too, and another can follow at once.
		MustChange(t, n, func(ctx context.Context) (err error) {
			started, err = n.StartCheck(ctx, replication.CheckOptions{})
			return err
		})
		_, err = n.PauseJob(ctx, jobs.Check, true)
		Must(t, err)
		_, err = n.CancelCheck(ctx)
		Must(t, err)
		_, err = n.PauseJob(ctx, jobs.Check, false)
		Must(t, err)
		if next := runCheckAt(t, n)(); next.ID == started.ID || len(next.Report.Problems) > 0 {
			t.Errorf("the next check is %+v", next)
		}
	})
}

func attachToCheck(t *testing.T, n *Node, id string) (s replication.CheckStatus) {
	t.Helper()
	WaitFor(t, "the report", func() bool {
		var err error
		s, err = n.AwaitCheck(t.Context(), id)
		return err == nil && s.Report != nil
	})
	return s
}

func TestCheckBeginsAgainAfterARecovery(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		s := surveys{each: 10 * time.Second}
		nodes := clusterToCheck(t, &s)
		started, err := nodes[0].StartCheck(t.Context(), replication.CheckOptions{})
		Must(t, err)
		s.await(t, checkedPartitions-2)
		CloseAll(t, nodes...)
		s.hurry()
		before, cfg := s.count(), nodes[0].Config
		Must(t, replication.Recover(t.Context(), cfg.Config, PlanOf(t, []control.NodeID{"n2", "n3"}, ReportOf(t, cfg))))
		if done := attachToCheck(t, OpenMember(t, cfg), started.ID); s.count()-before != done.Pass*checkedPartitions {
			t.Errorf("%d passes have made %d surveys", done.Pass, s.count()-before)
		}
	})
}

// The partitions are surveyed seconds apart, while names move between them and objects come and go.
func TestLongCheckOfABusyStoreFindsNothing(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		nodes := clusterToCheck(t, &surveys{each: 2 * time.Second})
		ctx, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		for w, n := range nodes {
			writers.Go(func() {
				for i := 0; wait.Sleep(ctx, 100*time.Millisecond) == nil; i++ {
					from, to := fmt.Sprint("d", i%20, "/w", w), fmt.Sprint("d", (i+7)%20, "/moved", w)
					err := PutResent(t, n, "box", from, RandomBytes(int64(i), 20_000))
					if err == nil {
						_, err = n.Copy(t.Context(), "box", from, "box", to, replication.CopyOptions{})
					}
					if err == nil {
						_, err = n.Link(t.Context(), MustPut(t, n, from+"-linked", nil).Inode.ID, Mkdirs(t, n, "a"), fmt.Sprint("l", w, "-", i))
					}
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		if r := runCheckAt(t, nodes[0])().Report; len(r.Problems) > 0 {
			t.Errorf("the check found %v", r.Problems)
		}
		stop()
		writers.Wait()
	})
}
