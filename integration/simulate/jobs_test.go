package simulate

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// site is a simulated cluster with the bucket box.
type site struct {
	*simcluster.Cluster
	t      *testing.T
	ctx    context.Context
	client *api.Client
}

func withSite(t *testing.T, o simcluster.Options, test func(*site)) {
	sim.Run(t, func(t *testing.T) {
		o.S3 = true // which applies lifecycle rules
		s := &site{Cluster: simcluster.Start(t, o), t: t, ctx: t.Context()}
		s.client = s.Client(sim.Net(t).Local, api.ClientOptions{})
		_, err := s.client.CreateBucket(s.ctx, "box", "")
		s.must(err)
		test(s)
	})
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) put(prefix string, count int) {
	var g errgroup.Group
	g.SetLimit(32)
	for i := range count {
		g.Go(func() error {
			_, err := s.client.Put(s.ctx, "box", fmt.Sprint(prefix, i), strings.NewReader("x"), api.PutOptions{})
			return err
		})
	}
	s.must(g.Wait())
}

func (s *site) count() (objects int) {
	for o := (replication.ListOptions{Limit: 1000}); ; {
		page, err := s.Nodes[0].Store().List(s.ctx, "box", o)
		s.must(err)
		if objects, o.After = objects+len(page.Objects), page.Next; page.Next == "" {
			return objects
		}
	}
}

func (s *site) expireAll() {
	_, err := s.client.SetLifecycle(s.ctx, "box", []api.LifecycleRule{{Date: time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)}})
	s.must(err)
}

func (s *site) pause(name string, pause bool) (problems string) {
	list, err := s.client.PauseJob(s.ctx, name, pause)
	if err != nil {
		s.t.Error(err)
	}
	return strings.Join(list.Problems, "\n")
}

func (s *site) await(name string, ok func(api.Job) bool) {
	s.t.Helper()
	simcluster.Eventually(s.t, name, func() error {
		list, err := s.client.Jobs(s.ctx)
		for _, j := range list.Jobs {
			if j.Name == name && !ok(j) {
				return fmt.Errorf("%+v", j)
			}
		}
		return err
	})
}

func TestEveryJobRunsOnRequestAndIsDocumented(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 3}, func(s *site) {
		s.put("file", 10)
		time.Sleep(2 * time.Minute) // a new cluster balances its leaderships, which interrupts runs
		list, err := s.client.Jobs(s.ctx)
		s.must(err)
		var pausable, required, documented []string
		for _, job := range list.Jobs {
			if job.Required == "" {
				pausable = append(pausable, job.Name)
			} else {
				required = append(required, job.Name)
			}
			_, err := s.client.RunJob(s.ctx, job.Name, "")
			s.must(err)
			s.await(job.Name, func(j api.Job) bool {
				if slices.Contains([]string{jobs.Mirrors, "recount", "upgrade"}, j.Name) {
					return j.State == api.JobStandby
				}
				return j.Request == api.JobRequestDone && !j.LastSuccess.IsZero() && len(j.Nodes) == 3
			})
		}
		page, err := os.ReadFile("../../docs/operate/jobs.md")
		s.must(err)
		for _, row := range regexp.MustCompile("(?m)^\\| `([a-z-]+)`").FindAllStringSubmatch(string(page), -1) {
			documented = append(documented, row[1])
		}
		if want := append(pausable, required...); !slices.Equal(documented, want) {
			s.t.Errorf("jobs.md lists %v, want %v", documented, want)
		}
	})
}

// Two operators pause a job while a node is down. Neither that node nor a restarted one runs it.
func TestPauseOutlastsFailuresAndRestarts(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 3}, func(s *site) {
		s.put("file", 20)
		s.Nodes[2].Kill()
		var operators sync.WaitGroup
		for range 2 {
			operators.Go(func() {
				if problems := s.pause(jobs.Lifecycle, true); !strings.HasPrefix(problems, "node "+s.Nodes[2].Name) {
					s.t.Errorf("the problems are %q", problems)
				}
			})
		}
		operators.Wait()
		s.expireAll()
		for i, n := range slices.Backward(s.Nodes) {
			if i != 2 {
				n.Kill()
			}
			n.Start()
			s.must(n.AwaitStart())
		}
		time.Sleep(2 * time.Minute)
		s.await(jobs.Lifecycle, func(j api.Job) bool { return j.State == api.JobPaused && j.Runs == 0 && len(j.Nodes) == 3 })
		if status, err := s.client.Cluster(s.ctx); s.count() != 20 || !slices.Equal(status.PausedJobs, []string{jobs.Lifecycle}) {
			s.t.Fatalf("%d objects are left, and the paused jobs are %v (%v)", s.count(), status.PausedJobs, err)
		}

		s.pause(jobs.Garbage, true)
		s.pause(jobs.Lifecycle, false)
		s.await(jobs.Garbage, func(j api.Job) bool { return j.Backlog >= 20 && s.count() == 0 })
		s.pause(jobs.Garbage, false)
		s.await(jobs.Garbage, func(j api.Job) bool { return j.Backlog == 0 })
	})
}

func TestLifecycleFollowsTheLoadAndStopsAtAPause(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 1}, func(s *site) {
		deletedIn := func(d time.Duration) int {
			before := s.count()
			time.Sleep(d)
			return before - s.count()
		}
		s.pause(jobs.Lifecycle, true)
		s.put("file", 2500)
		s.expireAll()
		time.Sleep(time.Minute)           // until the job is due
		s.Nodes[0].Store().BeginRequest() // which stays in flight
		s.pause(jobs.Lifecycle, false)
		if n := deletedIn(4 * time.Second); n < 200 || n > 520 {
			s.t.Errorf("a busy node deleted %d objects in 4 s", n)
		}
		s.Nodes[0].Store().EndRequest()
		s.pause(jobs.Lifecycle, true)
		if n := deletedIn(2 * time.Minute); n != 0 {
			s.t.Errorf("a paused node deleted %d objects", n)
		}
		s.pause(jobs.Lifecycle, false)
		if n := deletedIn(4 * time.Second); n < 1200 {
			s.t.Errorf("an idle node deleted %d objects in 4 s", n)
		}
	})
}

func TestSplitsAreLoggedAndCounted(t *testing.T) {
	log, err := os.Create(t.TempDir() + "/log")
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	withSite(t, simcluster.Options{Nodes: 3, LargeDirectory: 32, Log: log}, func(s *site) {
		splits := func() (sum int64) {
			for _, n := range s.Nodes {
				status, err := n.Store().Status(s.ctx)
				s.must(err)
				sum += status.Splits
			}
			return sum
		}
		s.pause("splits", true)
		s.put("large/", 100)
		if time.Sleep(time.Minute); splits() != 0 {
			s.t.Fatal("a paused job has split a directory")
		}
		s.pause("splits", false)
		s.await("split-completion", func(j api.Job) bool {
			text, err := os.ReadFile(log.Name())
			s.must(err)
			return splits() == 1 && j.Backlog == 0 && strings.Count(string(text), "splitting a") == 2
		})
	})
}

func TestWebhookJobShowsAReceiversErrorWithoutFailing(t *testing.T) {
	withSite(t, simcluster.Options{Nodes: 1}, func(s *site) {
		_, err := s.client.SetWebhook(s.ctx, "box", api.Webhook{URL: "http://" + s.Nodes[0].API + "/nowhere?token=hidden"})
		s.must(err)
		s.put("file", 3)
		time.Sleep(jobs.FailingAfter + time.Minute)
		s.await(jobs.Webhooks, func(j api.Job) bool {
			return j.State == api.JobIdle && j.Failures == 0 && j.Backlog == 3 && strings.Contains(j.LastError, "bucket box") && !strings.Contains(j.LastError, "hidden")
		})
		_, err = s.client.SetWebhook(s.ctx, "box", api.Webhook{})
		s.must(err)
		s.await(jobs.Webhooks, func(j api.Job) bool { return j.State == api.JobIdle && j.Backlog == 0 })
	})
}
