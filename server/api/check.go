package api

import (
	"context"
	"net/url"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/follow"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// CheckResult is the response to GET /cluster/check. It counts what was examined, and lists the
// invariants that are violated.
type CheckResult struct {
	Node string `json:"node"`
	OK   bool   `json:"ok"` // no findings other than stray-data, which needs no action

	Inodes   int `json:"inodes"`
	Dentries int `json:"dentries"`
	Extents  int `json:"extents"`
	Chunks   int `json:"chunks"`
	// AllHeaders means that the header of every copy and shard was compared with its record, on the nodes
	// that responded. Otherwise NamesOnly counts the chunks of which only the file names were.
	AllHeaders bool `json:"all_headers,omitempty"`
	NamesOnly  int  `json:"names_only,omitempty"`
	// Open counts unfinished changes, and Garbage what is waiting to be reclaimed. Neither is a
	// fault. If both are zero, the check is exact; otherwise a finding may be due to an unfinished
	// change.
	Open    int `json:"open"`
	Garbage int `json:"garbage"`

	// Replicas counts the replicas of partitions that were compared with each other. Uncompared is
	// always empty.
	Replicas   int      `json:"replicas"`
	Uncompared []string `json:"uncompared,omitempty"`

	// Damaged names up to 1,000 files with data of which too few copies or shards are left, as
	// BUCKET/KEY if that is known. It omits the files that only snapshots have.
	Damaged []string `json:"damaged,omitempty"`

	Findings  []Finding `json:"findings"`            // one for each kind, the most severe first
	Truncated bool      `json:"truncated,omitempty"` // there are more problems than the findings list
}

// Finding is one kind of violated invariant, with the places where it was found.
type Finding struct {
	Kind      FindingKind `json:"kind"`
	Meaning   string      `json:"meaning"`             // the effect on the data
	Advice    string      `json:"advice"`              // what to do
	Problems  []string    `json:"problems"`            // the places, in wording that may change
	Truncated bool        `json:"truncated,omitempty"` // there are more of this kind
	Unlisted  int         `json:"unlisted,omitempty"`  // how many more
}

// FindingKind identifies a finding for programs. Its values are stable, but a newer node may add
// more.
type FindingKind = string

// The kinds of findings.
const (
	FindingMissing    FindingKind = "missing-data" // a recorded chunk is not on disk
	FindingReferences FindingKind = "references"   // a chunk's reference count is wrong
	FindingNames      FindingKind = "names"        // names, inodes and link counts are inconsistent
	FindingStray      FindingKind = "stray-data"   // a chunk is on disk, but nothing refers to it
	FindingUnchecked  FindingKind = "not-checked"  // a node did not respond, so its data was not checked
	FindingLocks      FindingKind = "locks"        // the locks of a file are inconsistent
	FindingUsage      FindingKind = "usage"        // a bucket's usage is not the sum of its files
	FindingSnapshots  FindingKind = "snapshots"    // what a partition keeps for snapshots is inconsistent
	FindingReplicas   FindingKind = "replicas"     // the replicas of a partition differ
)

// Problems returns the number of problems that the findings list.
func (r *CheckResult) Problems() (n int) {
	for _, f := range r.Findings {
		n += len(f.Problems)
	}
	return n
}

// Check verifies the invariants of the store. It reads all metadata and lists all chunks, but does
// not read their content. The node responds only when it is done, so a large store needs a long ctx
// and ClientOptions.AnswerTimeout. It first waits for a check that is running, and the check goes on
// if ctx ends. RunCheck has more options.
func (c *Client) Check(ctx context.Context) (r CheckResult, err error) {
	err = c.doJSON(ctx, &call{op: "check", method: "GET", path: "/cluster/check"}, &r)
	return r, err
}

// CheckStatus describes a check. One that has ended has a Result, or else an Error.
type CheckStatus struct {
	ID      string    `json:"id"`
	Node    string    `json:"node"`    // that began it
	Headers bool      `json:"headers"` // all headers were requested
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended,omitzero"`
	Seconds float64   `json:"seconds"` // from its start until now, or until its end

	// A pass that finds a problem is repeated, so Pass is 1 to 3. Stage names a part of it for people.
	// Done and Total count the stage's partitions, or its nodes if it is "directories".
	Pass  int    `json:"pass"`
	Stage string `json:"stage"`
	Done  int    `json:"done"`
	Total int    `json:"total"`

	Result    *CheckResult `json:"result,omitempty"`
	Error     string       `json:"error,omitempty"`
	ErrorKind string       `json:"error_kind,omitempty"` // the name of an object.Kind
}

// CheckOptions are the options of StartCheck and RunCheck.
type CheckOptions struct {
	// Headers makes the check read the header of every copy and shard, which can take days on hard
	// disks. Otherwise a cluster reads headers for 30 minutes, and a single node reads none.
	Headers bool

	// Attach makes RunCheck accept a check that began earlier, and so may have missed recent damage.
	Attach bool
	// Progress, unless nil, gets each status of a check that RunCheck waits for. earlier means that
	// another check will follow this one.
	Progress func(s CheckStatus, earlier bool)
}

// RunCheck starts a check, and returns it once it has a Result. Without Attach, it first waits for one
// that is running. If the node that runs the check fails, RunCheck waits for it as long as the check had
// run, up to ten minutes, and then starts another. It fails like StartCheck, or with the check's error,
// and then returns the last status that it has seen. The check goes on if ctx ends.
func (c *Client) RunCheck(ctx context.Context, o CheckOptions) (CheckStatus, error) {
	return follow.Check[CheckStatus]{
		Start: func(ctx context.Context) (CheckStatus, error) { return c.StartCheck(ctx, o) },
		Await: c.AwaitCheck,
		State: func(s CheckStatus) follow.State {
			return follow.State{ID: s.ID, Node: s.Node, Age: time.Duration(s.Seconds * float64(time.Second)),
				Done: s.Result != nil, Error: s.Error, ErrorKind: object.ParseKind(s.ErrorKind)}
		},
		Attach:   o.Attach,
		Progress: o.Progress,
	}.Run(ctx)
}

// StartCheck starts what Check waits for, unless a check is running, and describes that check. It fails
// with KindConflict while the job "check" is paused, and with KindBusy if o asks for all headers and the
// running check may read fewer.
//
// Like AwaitCheck, CancelCheck and LastCheck, it needs the owner role.
func (c *Client) StartCheck(ctx context.Context, o CheckOptions) (s CheckStatus, err error) {
	k := &call{op: "check", method: "POST", path: "/cluster/checks", slow: true}
	if o.Headers {
		k.query = url.Values{"headers": {"true"}}
	}
	return s, c.doJSON(ctx, k, &s)
}

// AwaitCheck describes a check once it has ended, or after five seconds. It fails with KindNotFound if
// the node that began the check no longer knows it, and with KindConflict while the check is paused.
func (c *Client) AwaitCheck(ctx context.Context, id string) (s CheckStatus, err error) {
	return s, c.doJSON(ctx, &call{op: "check", method: "GET", path: "/cluster/checks/" + url.PathEscape(id), slow: true}, &s)
}

// CancelCheck ends the check that is running or paused, and describes it. Its clients fail with
// KindConflict, and the last result stays. CancelCheck fails with KindNotFound if no node that responds
// has such a check.
func (c *Client) CancelCheck(ctx context.Context) (s CheckStatus, err error) {
	return s, c.doJSON(ctx, &call{op: "check", method: "DELETE", path: "/cluster/checks", slow: true}, &s)
}

// LastCheck returns the latest check that has a result, or fails with KindNotFound. Only the node that
// began a check has its result.
func (c *Client) LastCheck(ctx context.Context) (CheckStatus, error) {
	return c.AwaitCheck(ctx, "last")
}
