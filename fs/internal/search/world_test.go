package search

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim/simcluster"
	"github.com/skshohagmiah/bucketdb/internal/wait"
)

const (
	bucket = "work"
	// allTurns is what the operator takes of world.turns to have the clients wait.
	allTurns = 100
)

// world is one seed's clusters, with their clients, their operator and their faults.
type world struct {
	*swarm
	t     *testing.T
	ctx   context.Context // ends with the first finding
	end   context.CancelFunc
	log   sim.Log // of all nodes and mounts, with the faults between
	clock model.Clock

	sites  []*site
	source atomic.Pointer[site] // where clients write
	lanes  []*lane
	// turns is held by each episode, job and use of a snapshot, and wholly during a switch of sites.
	turns *semaphore.Weighted
	// targetTurn is held while the mirror's target is read, or is not a target.
	targetTurn   *semaphore.Weighted
	serial, hung atomic.Int64

	whole *wholeSites // nil if only the bucket is mirrored

	arenas   arenaPool
	findings findings
}

// finding is something that contradicts the manual.
type finding struct {
	Rule   string // the same for all findings of a kind
	Detail string
}

type findings struct {
	sync.Mutex
	list []finding
}

// failf records a finding, and ends the world. What fails because of that end is no finding.
func (w *world) failf(rule, format string, args ...any) {
	w.findings.Lock()
	defer w.findings.Unlock()
	if w.ctx.Err() == nil {
		w.findings.list = append(w.findings.list, finding{rule, time.Now().UTC().Format(model.TimeFormat) + " " + fmt.Sprintf(format, args...)})
		w.note("FINDING " + rule)
		w.end()
	}
}

// note puts a line between those of the nodes.
func (w *world) note(message string, args ...any) {
	slog.New(slog.NewTextHandler(&w.log, nil)).Info(message, args...)
}

// noteStacks logs where the nodes' requests are waiting, for the first few calls that hang.
func (w *world) noteStacks(op model.Op) {
	if w.hung.Add(1) > 3 {
		return
	}
	w.note("a call hangs", "call", op)
	w.logStacks("ServeHTTP", "/txn.")
}

// logStacks logs the goroutines whose stacks have all of some texts.
func (w *world) logStacks(texts ...string) {
	dump := make([]byte, 32<<20)
	for stack := range strings.SplitSeq(string(dump[:runtime.Stack(dump, true)]), "\n\n") {
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(stack, text) }) {
			fmt.Fprintf(&w.log, "%s\n\n", stack)
		}
	}
}

func (w *world) unique(prefix string) string { return fmt.Sprint(prefix, w.serial.Add(1)) }

func (w *world) sleep(d time.Duration) bool { return wait.Sleep(w.ctx, d) == nil }

// eventually polls until check returns nil. It is a finding if that takes longer than simcluster.Patience.
func (w *world) eventually(rule string, check func() error) bool {
	for start := time.Now(); w.ctx.Err() == nil; w.sleep(min(100*time.Millisecond+time.Since(start)/4, 5*time.Second)) {
		err := check()
		if err == nil {
			return true
		}
		if time.Since(start) > simcluster.Patience {
			w.logStacks("/search.")
			w.failf(rule, "%v", err)
		}
	}
	return false
}

// simulate runs the phases that DESIGN.md describes.
func (w *world) simulate(t *testing.T) {
	w.t, w.turns, w.targetTurn = t, semaphore.NewWeighted(allTurns), semaphore.NewWeighted(1)
	w.ctx, w.end = context.WithCancel(t.Context())
	w.armHooks()
	w.startSites()
	working, stopClients := context.WithCancel(w.ctx)
	operating, stopOperator := context.WithCancel(w.ctx)
	var clients, operator sync.WaitGroup
	defer func() {
		w.end()
		stopOperator()
		stopClients()
		operator.Wait()
		clients.Wait()
	}()
	w.sites[0].startPinnedClients(working, &clients)
	for i := range pick(w.rng("lanes"), 1, 1, 1, 1, 2, 2, 3) {
		l := &lane{world: w, rng: w.rng(fmt.Sprint("lane ", i))}
		w.lanes = append(w.lanes, l)
		clients.Go(func() { l.run(working) })
	}
	clients.Go(func() { w.useSnapshots(working) })
	operator.Go(func() { w.changeSettings(operating) })
	operator.Go(func() { w.changeSites(operating) })
	operator.Go(func() { w.hoard(operating) })
	operator.Go(func() { w.archive(operating) })
	operator.Go(func() { w.misdate(operating) })
	operator.Go(func() { w.overeat(operating) })
	operator.Go(func() { w.limitRates(operating) })
	operator.Go(func() { w.disturbUpkeep(operating) })

	n := &nemesis{world: w, rng: w.rng("nemesis")}
	n.loseTwoForAWhile()
	n.run(30*time.Second + upTo(n.rng, time.Minute))
	stopOperator()
	operator.Wait()
	w.disarmHooks()
	n.finishUpgrades()

	witnesses := n.newWitnesses()
	cure := n.injectLastingFaults()
	w.requireProgress()
	stopClients()
	clients.Wait()
	n.checkPromises(witnesses)
	cure()
	n.finishChanges()
	checkPromisesAgain := func() {
		if len(witnesses) > 0 {
			n.checkPromises(witnesses)
			w.awaitRecovery()
		}
	}
	for _, phase := range []func(){w.awaitRecovery, checkPromisesAgain, n.loseTwoForGood, w.auditArenas,
		w.checkMirror, w.checkEvents, w.checkUsage, w.checkUpkeep, w.checkLeaks} {
		if w.ctx.Err() == nil {
			phase()
		}
	}
}

func (w *world) disarmHooks() {
	simhook.Disarm()
	for _, s := range w.sites {
		s.timeline.endAll(string(faultPoints))
	}
}

const ruleNoProgress = "clients make no progress beside a sick node"

// requireProgress waits until each lane has had a whole turn after the faults were found.
// That has no excuse for a failure.
func (w *world) requireProgress() {
	w.note("PHASE progress")
	w.sleep(noticeTime)
	var before []int64
	for _, l := range w.lanes {
		before = append(before, l.finished.Load())
	}
	for _, s := range w.sites {
		s.requireService()
	}
	w.eventually(ruleNoProgress, func() error {
		for i, l := range w.lanes {
			if l.finished.Load() < before[i]+2 {
				return fmt.Errorf("lane %d has finished %d turns", i, l.finished.Load()-before[i])
			}
		}
		return nil
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
