package search

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/client"
	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/fs/internal/content"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// longestSilence is for how long a sleeper must keep its session. It is below the search's value of
// simhook.AbsenceLimit.
const longestSilence = 100 * time.Second

// sleeper is a program whose mount falls silent while it holds a lock on one file, and has unsent data in another.
// Neither has a name.
type sleeper struct {
	*job
	process
	lock          object.Lock
	locked, data  *client.Handle
	written       string
	start, asleep time.Time
}

// rivalry is what another client has done about a sleeper's lock.
type rivalry struct {
	asked bool      // for a lock that conflicts
	freed time.Time // when it learned that the sleeper's lock is gone, if it has
	// stored is what the sleeper's other file had after that, or nil if that could not be read.
	stored *string
}

// sleepWithALock silences a mount for about a client lease or many. The arena stays as it is.
func (j *job) sleepWithALock() bool {
	s := &sleeper{job: j, start: time.Now(), lock: lockOfByte(0)}
	if oneIn(j.rng, 3) {
		s.lock = object.Lock{Class: object.LockFlock, Owner: owner, Exclusive: true, Last: object.LastByte}
	}
	mode := defaultMounts
	if oneIn(j.rng, 2) && j.has(writebackMounts) {
		mode = writebackMounts
	}
	s.process.mount = j.site.mount(mode, j.rng)
	if s.process.mount == nil {
		return false
	}
	defer s.unmount()
	if s.prepare() != nil {
		return false
	}
	wake := s.fallSilent()
	nap := pick(j.rng, 3*time.Second, 19*time.Second, 29*time.Second, 36*time.Second) + upTo(j.rng, 4*time.Second)
	before := upTo(j.rng, pick(j.rng, 20*time.Millisecond, 2*time.Second, nap)) // at best the request meets the first renewal
	rival, way := j.connect(j.newClientHost().Env(), j.root, j.rng), j.rng.IntN(5)
	outcome := make(chan rivalry)
	go func() {
		j.sleep(nap - before)
		outcome <- s.compete(rival, way, before+time.Second)
	}()
	j.sleep(nap)
	wake()
	early := s.confirm() // beside the rival, so either may win
	s.judge(<-outcome, early)
	return true
}

func (s *sleeper) prepare() (err error) {
	ctx, node := s.job.ctx, api.NewNode{Type: api.Type(object.TypeRegular), Mode: 0o600}
	for _, h := range []**client.Handle{&s.locked, &s.data} {
		if *h, _, err = s.core.Tmpfile(ctx, object.InodeID(s.job.arena.dirs[0]), node, syscall.O_RDWR); err != nil {
			return err
		}
	}
	return errors.Join(s.core.Lock(ctx, s.locked, s.lock, nil), s.add("synced;"), s.core.Sync(ctx, s, s.data),
		s.add("unsent;"+strings.Repeat(" ", pick(s.rng, 0, 40_000))))
}

func (s *sleeper) add(record string) error {
	_, err := s.core.Write(s.job.ctx, s.data, content.Write{Data: []byte(record), Append: true})
	s.written += record
	return err
}

// fallSilent stops the mount's machine or cuts its links. If only the responses are cut, its requests go on.
func (s *sleeper) fallSilent() (wake func()) {
	s.asleep = time.Now()
	if oneIn(s.rng, 2) {
		s.host.Pause()
		return s.host.Resume
	}
	network, nodes, oneWay := sim.Net(s.t), s.job.nodeHosts(), oneIn(s.rng, 4)
	for _, node := range nodes {
		if network.CutOneWay(node, s.host); !oneWay {
			network.CutOneWay(s.host, node)
		}
	}
	return func() { network.HealBetween(s.host, nodes...) }
}

// compete does nothing, takes a lock that does not conflict, or tests, tries or awaits the sleeper's.
func (s *sleeper) compete(rival *api.Client, way int, patience time.Duration) (r rivalry) {
	ctx, ino, free := s.job.ctx, s.locked.File.ID, false
	switch way {
	case 0:
	case 1:
		take(ctx, rival, ino, lockOfByte(9), 0)
	case 2:
		conflict, err := rival.TestLock(ctx, ino, s.lock)
		free = err == nil && conflict == nil
	case 3:
		free = take(ctx, rival, ino, s.lock, 0)
	case 4:
		free = take(ctx, rival, ino, s.lock, patience)
	}
	r.asked = way > 1
	if free {
		r.freed, r.stored = time.Now(), s.stored()
	}
	_ = rival.CloseLease(ctx) // otherwise it lapses
	return r
}

// take reports whether a lock is known to have been granted within some time.
func take(ctx context.Context, c *api.Client, ino object.InodeID, l object.Lock, patience time.Duration) (granted bool) {
	_, err := c.OpenLease(ctx)
	request := c.Locking(ino, l)
	defer request.Done()
	if err == nil && patience == 0 {
		granted, _, _ = request.Try(ctx)
	}
	for end := time.Now().Add(patience); err == nil && !granted && time.Now().Before(end); {
		granted, err = request.Wait(ctx)
	}
	return granted
}

// stored returns what the cluster has of the sleeper's data, or nil if it does not say.
func (s *sleeper) stored() *string {
	buf := make([]byte, 2*len(s.written))
	n, err := s.admin.ReadRange(s.job.ctx, s.data.File.ID, 0, buf, 0)
	if err != nil {
		return nil
	}
	return new(string(buf[:n]))
}

// confirm succeeds if the mount has stored its data, and is then still sure of its lock.
func (s *sleeper) confirm() error {
	if err := s.core.Sync(s.job.ctx, s, s.data); err != nil {
		return err
	}
	_, err := s.core.Read(s.job.ctx, s.locked, client.Reading{}, make([]byte, 1))
	return err
}

// judge confirms the lock once more, after the rival has finished. early is the outcome of the first time.
func (s *sleeper) judge(r rivalry, early error) {
	err := s.confirm()
	stored, tl := s.stored(), &s.timeline
	what := fmt.Sprintf("%s on %s, silent since %v ago", s.locked.File.ID, s.Name, time.Since(s.asleep))
	s.note("SLEEPER", "what", what, "asked", r.asked, "freed", !r.freed.IsZero(), "early", early, "err", err)
	// Until an upgrade is finished, a session ends with its lease.
	mustKeep := !s.has(upgrades) && time.Since(s.asleep) < longestSilence && s.job.ctx.Err() == nil
	isCalm := len(tl.since(s.start)) == 0
	switch both := errors.Join(early, err); {
	case err == nil && !r.freed.IsZero():
		s.failf("a lock is held twice", "%s: the mount is sure of it %v after it was free", what, time.Since(r.freed))
	case r.stored != nil && stored != nil && *stored != *r.stored:
		s.failf("a mount has written behind its lost lock", "%s: its data had %d bytes, and has %d", what, len(*r.stored), len(*stored))
	case stored != nil && (!strings.HasPrefix(s.written, *stored) || err == nil && *stored != s.written):
		s.failf("a silent mount has lost or repeated a write", "%s: %d of %d bytes are stored", what, len(*stored), len(s.written))
	case mustKeep && !r.asked && (hasLostLocks(early) || hasLostLocks(err)):
		s.failf("a lock that nobody has asked for is lost", "%s: %v", what, both)
	case mustKeep && isCalm && cluster.IsGone(err): // a node that fails early takes the references with it
		s.failf("a silent mount has lost its open files", "%s: %v", what, err)
	case mustKeep && isCalm && !r.asked && err != nil && !s.isRefusal(err):
		s.failf(ruleFailedCall, "after the silence of %s: %v", what, err)
	}
}
