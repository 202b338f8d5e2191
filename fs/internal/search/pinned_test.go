package search

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// pinnedTimeout is after how long a client of one node gives a request up, and makes the next.
const pinnedTimeout = 500 * time.Millisecond

// tally is a file to which the clients of all nodes append.
type tally struct {
	model.Counter
	ino object.InodeID
}

// startPinnedClients gives each node a client that knows no other. These see what a deposed leader serves,
// which the clients of the lanes leave too soon.
func (s *site) startPinnedClients(working context.Context, clients *sync.WaitGroup) {
	if s.weak == nil || !s.adopts(pinnedClients) {
		return
	}
	tallies := s.makeTallies()
	for _, node := range s.nodes() {
		c := s.cluster.Client(s.newClientHost(), api.ClientOptions{Authorize: s.root.Authorize()}, node)
		for i, file := range tallies { // a partition that does not respond must not hold up the others
			rng := s.rng(fmt.Sprint("pinned to ", node.Name, "/", i))
			clients.Go(func() {
				for wait.Sleep(working, upTo(rng, 400*time.Millisecond)) == nil {
					if !s.timeline.isUnsettled(time.Now().Add(recoveryTime)) && !oneIn(rng, 5) {
						continue // few requests are needed between faults
					}
					if err := file.use(working, c, oneIn(rng, 3)); err != nil {
						s.failf("no order of the calls fits the model", "through %s: %v", node.Name, err)
					}
				}
			})
		}
	}
}

func (s *site) makeTallies() (tallies []*tally) {
	const name = "tallies"
	_, err := s.admin.MakeBucket(s.ctx, api.NewBucket{Name: name})
	must(s.t, err)
	for i := range s.partitions { // over which new directories are spread
		o, err := s.admin.Put(s.ctx, name, fmt.Sprint(i, "/tally"), strings.NewReader(""), api.PutOptions{})
		must(s.t, err)
		tallies = append(tallies, &tally{ino: object.InodeID(o.Inode)})
	}
	return tallies
}

// use appends a byte or reads the size. It returns an error for a wrong result, and none for a failure.
func (t *tally) use(ctx context.Context, c *api.Client, appends bool) error {
	ctx, cancel := context.WithTimeout(ctx, pinnedTimeout)
	defer cancel()
	if appends {
		check := t.Begin(1)
		if _, offset, err := c.Append(ctx, t.ino, strings.NewReader("x"), api.WriteOptions{Size: 1}); err == nil {
			return check(offset + 1)
		}
		return nil
	}
	check := t.Begin(0)
	if n, err := c.GetAttr(ctx, t.ino); err == nil {
		return check(n.Size)
	}
	return nil
}

// promisedWait is how long a sick node may delay a request to the others.
const promisedWait = 10 * time.Second

// requireService has each node that is well make a bucket and store a file in time. The clients of the
// lanes do not show that, because they are content with any one node, even the sick one.
func (s *site) requireService() {
	for _, node := range s.nodes() {
		if !s.timeline.isWell(node) || s.timeline.excuse(time.Now()).Failure {
			continue
		}
		c := s.cluster.Client(s.newClientHost(), api.ClientOptions{Authorize: s.root.Authorize(), Retries: math.MaxInt}, node)
		name := s.unique("served")
		inTime := func(request func(context.Context) error) {
			ctx, cancel := context.WithTimeout(s.ctx, promisedWait)
			defer cancel()
			if err := request(ctx); err != nil {
				s.failf(ruleNoProgress, "through %s: %v", node.Name, err)
			}
		}
		inTime(func(ctx context.Context) error {
			_, err := c.CreateBucket(ctx, name, "")
			return err
		})
		inTime(func(ctx context.Context) error {
			_, err := c.Put(ctx, name, "dir/file", strings.NewReader(strings.Repeat(name, 4000)), api.PutOptions{})
			return err
		})
	}
}
