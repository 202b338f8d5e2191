package check

import (
	"cmp"
	"context"
	"encoding/hex"
	"strings"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/follow"
	"github.com/skshohagmiah/bucketdb/internal/jobs"
	"github.com/skshohagmiah/bucketdb/replication/internal/cluster/member"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file lets any node start a check, or follow or cancel the one that another runs.

// searchTimeout bounds the question to another node which checks it knows.
const searchTimeout = 3 * time.Second

// Status describes a check of the job.
type Status struct {
	ID             string // a random number, a dot, and Node
	Node           string // the checking node
	Headers        bool   // all headers were requested
	Started, Ended time.Time
	Age            time.Duration // until now or Ended, by the checking node's clock

	Pass  int // from 1 on; 0 while the check is proposed
	Stage string
	// Done and Total count the partitions of the stage's current walk, or the nodes in "directories".
	Done, Total int

	// A check that has ended has a Report, or else an Error.
	Report    *Report
	Error     string
	ErrorKind object.Kind
}

func (s *Status) isProposed() bool { return s.Pass == 0 }

// precedes orders the checks that want to run: first those that do, and then by their start.
func (s *Status) precedes(other *Status) bool {
	if s.isProposed() != other.isProposed() {
		return other.isProposed()
	}
	return cmp.Or(s.Started.Compare(other.Started), strings.Compare(s.Node, other.Node)) < 0
}

// statusRequest is the request of MethodCheckStatus. Without an ID, it asks which checks the node knows.
type statusRequest struct {
	ID     string `cbor:"1,keyasint,omitempty"`
	Offset int    `cbor:"2,keyasint,omitempty"` // in the report
	Cancel bool   `cbor:"3,keyasint,omitempty"` // cancel the node's running check instead
}

type statusResponse struct {
	Checks []byte `cbor:"1,keyasint"` // an encoded known
	Report slice  `cbor:"2,keyasint"`
}

// known has the checks of a node. Requested is the one with the request's ID, or that it has canceled.
type known struct {
	Running, Last, Requested *Status
	Unsaved                  string // why the cancellation is not on disk
}

// Start starts a check, unless a node that responds has one running. It describes that check, which
// goes on when ctx ends. It fails with KindConflict while the job is paused, and with KindBusy if the
// running check may read fewer headers than o asks for.
func (svc *Service) Start(ctx context.Context, o Options) (Status, error) {
	s, err := svc.startOrJoin(ctx, o)
	if err == nil && o.Headers && !s.Headers {
		return Status{}, object.Errorf(object.KindBusy, "node %s is running a check that may not read all headers", s.Node)
	}
	return s, err
}

func (svc *Service) startOrJoin(ctx context.Context, o Options) (Status, error) {
	if err := svc.Jobs.CheckResumed(jobs.Check); err != nil {
		return Status{}, err
	}
	if err := svc.awaitMap(ctx); err != nil { // without a quorum the job might never begin
		return Status{}, err
	}
	j := &svc.job
	j.changing.Lock()
	defer j.changing.Unlock()
	r := j.current()
	if r.Running != nil {
		return *withAge(r.Running), nil
	}
	id, self := types.RandomID(), svc.Cluster.NodeID
	proposed := &Status{ID: hex.EncodeToString(id[:8]) + "." + self, Node: self, Started: time.Now(), Stage: stageReplicas.String(),
		Total: int(svc.Coord.LastAnnounced()) + 1, Headers: o.Headers}
	r.Running = proposed
	j.replace(r)
	first := proposed
	for _, k := range svc.searchOthers(context.WithoutCancel(ctx)) {
		if k.Running != nil && k.Running.precedes(first) {
			first = k.Running
		}
	}
	r.Running = nil
	if first == proposed {
		first = new(*proposed)
		first.Pass, r.Running = 1, first
	}
	j.replace(r)
	j.wake.Notify()
	return *first, nil
}

// Await describes a check once it has ended, or after five seconds. It fails with KindNotFound if the
// checking node no longer knows it, and with KindConflict if it is paused.
func (svc *Service) Await(ctx context.Context, id string) (Status, error) {
	_, node, _ := strings.Cut(id, ".")
	if node == "" || !svc.Cluster.IsMember(node) && node != svc.Cluster.NodeID {
		return Status{}, errUnknown(id)
	}
	k, first, err := svc.request(ctx, node, statusRequest{ID: id})
	if err != nil {
		return Status{}, err
	}
	s := *k.Requested
	switch {
	case s.Ended.IsZero():
		return s, svc.Jobs.CheckResumed(jobs.Check)
	case s.Error != "":
		return s, nil
	}
	report, err := first.whole(func(offset int) (slice, error) {
		_, next, err := svc.request(ctx, node, statusRequest{ID: id, Offset: offset})
		return next, err
	})
	if err != nil {
		return Status{}, err
	}
	return s, decode(report, &s.Report)
}

// Last returns the latest check that is done, among the nodes that respond, or fails with KindNotFound.
func (svc *Service) Last(ctx context.Context) (Status, error) {
	last := svc.job.current().Last
	for _, k := range svc.searchOthers(ctx) {
		if k.Last != nil && (last == nil || k.Last.Ended.After(last.Ended)) {
			last = k.Last
		}
	}
	if last == nil {
		return Status{}, object.Errorf(object.KindNotFound, "no node that responds has the report of a check")
	}
	return svc.Await(ctx, last.ID)
}

// Run returns a check that is done, and that did not begin noticeably before the call. It waits for
// an earlier one to end.
func (svc *Service) Run(ctx context.Context, o Options) (Status, error) {
	return follow.Check[Status]{
		Start: func(ctx context.Context) (Status, error) { return svc.Start(ctx, o) },
		Await: svc.Await,
		State: func(s Status) follow.State {
			return follow.State{ID: s.ID, Node: s.Node, Age: s.Age, Done: s.Report != nil, Error: s.Error, ErrorKind: s.ErrorKind}
		},
	}.Run(ctx)
}

// Cancel ends the checks that are running or paused on the nodes that respond, and describes one of them.
// It fails with KindNotFound if there is none.
func (svc *Service) Cancel(ctx context.Context) (Status, error) {
	nodes := append(svc.Cluster.Others(), svc.Cluster.NodeID)
	list, errs := svc.requestEach(ctx, nodes, statusRequest{Cancel: true})
	var canceled *Status
	var silent []string
	for i, err := range errs {
		switch {
		case err == nil && list[i].Unsaved != "":
			return Status{}, object.Errorf(object.KindInternal, "node %s has canceled its check, but may resume it after a restart: %s", nodes[i], list[i].Unsaved)
		case err == nil:
			canceled = cmp.Or(canceled, list[i].Requested)
		case !object.IsKind(err, object.KindNotFound):
			silent = append(silent, nodes[i])
		}
	}
	switch {
	case canceled != nil:
		return *canceled, nil
	case len(silent) > 0:
		return Status{}, object.Errorf(object.KindNotFound, "no check is running, except perhaps on %s, which did not respond", strings.Join(silent, " and "))
	}
	return Status{}, object.Errorf(object.KindNotFound, "no check is running")
}

// searchOthers returns the checks of the other nodes. One that does not respond has none.
func (svc *Service) searchOthers(ctx context.Context) []known {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	list, _ := svc.requestEach(ctx, svc.Cluster.Others(), statusRequest{})
	return list
}

func (svc *Service) requestEach(ctx context.Context, nodes []string, req statusRequest) ([]known, []error) {
	list, errs := make([]known, len(nodes)), make([]error, len(nodes))
	var calls sync.WaitGroup
	for i, node := range nodes {
		calls.Go(func() { list[i], _, errs[i] = svc.request(ctx, node, req) })
	}
	calls.Wait()
	return list, errs
}

func (svc *Service) request(ctx context.Context, node string, req statusRequest) (k known, _ slice, err error) {
	var resp statusResponse
	if node == svc.Cluster.NodeID {
		resp, err = svc.serveStatus(ctx, req)
	} else {
		resp, err = poll[statusResponse](ctx, svc.Cluster, node, member.MethodCheckStatus, req)
	}
	if err == nil {
		err = decode(resp.Checks, &k)
	}
	return k, resp.Report, err
}

func (svc *Service) serveStatus(ctx context.Context, req statusRequest) (resp statusResponse, err error) {
	if req.Cancel {
		canceled, saveErr := svc.cancelOwn()
		k := known{Requested: withAge(canceled)}
		if saveErr != nil {
			k.Unsaved = saveErr.Error()
		}
		resp.Checks, err = encode(k)
		return resp, err
	}
	r, err := svc.awaitEnd(ctx, req.ID)
	if err != nil {
		return resp, err
	}
	k := known{Running: withAge(r.Running), Last: withAge(r.Last)}
	for _, s := range []*Status{k.Running, k.Last, withAge(r.Failed)} {
		if s != nil && s.ID == req.ID {
			k.Requested = s
		}
	}
	if req.ID != "" && k.Requested == nil {
		return resp, errUnknown(req.ID)
	}
	if req.ID != "" && k.Requested == k.Last {
		resp.Report = sliceOf(r.Report, req.Offset)
	}
	resp.Checks, err = encode(k)
	return resp, err
}

// awaitEnd returns the record once a check is not running, or after pollWait.
func (svc *Service) awaitEnd(ctx context.Context, id string) (record, error) {
	timeout := time.NewTimer(pollWait)
	defer timeout.Stop()
	for j := &svc.job; ; {
		j.mu.Lock()
		r, changed := j.record, j.changed
		j.mu.Unlock()
		if !r.isRunning(id) {
			return r, nil
		}
		select {
		case <-changed:
		case <-timeout.C:
			return j.current(), nil
		case <-ctx.Done():
			return r, ctx.Err()
		case <-svc.Background.Context().Done():
			return r, object.Errorf(object.KindUnavailable, "node %s, which runs the check, is shutting down", r.Running.Node)
		}
	}
}

func withAge(s *Status) *Status {
	if s == nil {
		return nil
	}
	s = new(*s)
	s.Age = cmp.Or(s.Ended, time.Now()).Sub(s.Started)
	return s
}

func errUnknown(id string) error {
	return object.Errorf(object.KindNotFound, "the check %q is unknown: its node has restarted, or has made a later one", id)
}
