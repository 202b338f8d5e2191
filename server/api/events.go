package api

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/url"
	"sort"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// HeartbeatEvery is the longest interval between two lines of an event stream.
const HeartbeatEvery = 500 * time.Millisecond

// HeaderEventsOf asks for the events of one bucket, by the ID of its root. The response repeats it,
// unless it is the whole stream.
const HeaderEventsOf = "Events-Of"

// EventLeft is the kind of event that says that Inode is no longer in the stream's bucket.
const EventLeft = "left"

// streamSilence is how long a stream may be silent before it counts as dead.
const streamSilence = 6 * HeartbeatEvery

// FormatSince formats positions for the query of an event stream, as
// "partition:index,partition:index".
func FormatSince(since map[object.PartitionID]uint64) string {
	ids := make([]int, 0, len(since))
	for p := range since {
		ids = append(ids, int(p))
	}
	sort.Ints(ids)
	parts := make([]string, len(ids))
	for i, p := range ids {
		parts[i] = strconv.Itoa(p) + ":" + strconv.FormatUint(since[object.PartitionID(p)], 10)
	}
	return strings.Join(parts, ",")
}

// ParseSince parses the result of FormatSince. The empty string has no positions.
func ParseSince(s string) (map[object.PartitionID]uint64, error) {
	since := map[object.PartitionID]uint64{}
	if s == "" {
		return since, nil
	}
	for part := range strings.SplitSeq(s, ",") {
		p, index, ok := strings.Cut(part, ":")
		id, err1 := strconv.ParseUint(p, 10, 16)
		i, err2 := strconv.ParseUint(index, 10, 64)
		if !ok || err1 != nil || err2 != nil {
			return nil, object.Errorf(object.KindInvalid, "%q is not a position; write since=PARTITION:INDEX,PARTITION:INDEX", part)
		}
		since[object.PartitionID(id)] = i
	}
	return since, nil
}

// EventStream is a stream of changes from one node.
type EventStream struct {
	nodes *endpoints
	node  int         // that it comes from
	ended atomic.Bool // by Close
	body  io.Closer
	lines *bufio.Reader
	stop  context.CancelFunc
	timer *time.Timer
	whole bool
}

// Events opens a stream of the changes after the given positions. A partition without a position
// starts at the present. When Events returns, it has read the first heartbeat, and the stream will
// deliver every later change. The caller must close it.
func (c *Client) Events(ctx context.Context, since map[object.PartitionID]uint64) (*EventStream, error) {
	k := &call{op: "events", method: "GET", path: "/events", stream: true}
	if len(since) > 0 {
		k.query = url.Values{"since": {FormatSince(since)}}
	}
	return c.openEvents(ctx, k)
}

// BucketEvents is Events from now on, without the changes that are certainly outside the bucket with
// a root directory. An inode whose record names that bucket is covered until an EventLeft names it,
// or until a gap.
func (c *Client) BucketEvents(ctx context.Context, root object.InodeID) (*EventStream, error) {
	k := &call{op: "events", method: "GET", path: "/events", stream: true}
	k.set(HeaderEventsOf, root.String())
	return c.openEvents(ctx, k)
}

// IsWhole reports whether the stream has the changes of all buckets that its user may read.
func (s *EventStream) IsWhole() bool { return s.whole }

func (c *Client) openEvents(ctx context.Context, k *call) (*EventStream, error) {
	ctx, stop := context.WithCancel(ctx)
	resp, err := c.do(ctx, k)
	if err != nil {
		stop()
		return nil, err
	}
	s := &EventStream{nodes: c.nodes, node: k.node, body: resp.Body, lines: bufio.NewReaderSize(resp.Body, 64<<10), stop: stop}
	s.whole = resp.Header.Get(HeaderEventsOf) == ""
	s.timer = time.AfterFunc(streamSilence, stop)
	if _, err := s.Next(); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Next waits for the next event, which may be a heartbeat. It fails with KindUnavailable if the
// stream breaks or is silent for three seconds; open another at the last positions then. A caller
// that pauses for as long also ends the stream, so that it cannot mistake a backlog for the
// present. Next is not safe for concurrent use.
func (s *EventStream) Next() (Event, error) {
	s.timer.Reset(streamSilence)
	line, err := s.lines.ReadBytes('\n')
	if err != nil {
		if !s.ended.Load() {
			s.nodes.failed(s.node) // the next stream, and other calls, begin elsewhere
		}
		return Event{}, object.WithOp(brokeOff(err), "events", "", "")
	}
	var e Event
	if err := json.Unmarshal(line, &e); err != nil {
		return Event{}, object.WithOp(object.Errorf(object.KindInternal, "cannot parse an event: %w", err), "events", "", "")
	}
	return e, nil
}

// Close ends the stream. It may be called while Next is waiting.
func (s *EventStream) Close() error {
	s.ended.Store(true)
	s.timer.Stop()
	s.stop()
	return s.body.Close()
}

// warnOfStreamLimit logs, once a minute, that a node refuses event streams or long polls. Their
// callers try again or do without, so nothing else would show it.
func (c *Client) warnOfStreamLimit(k *call, node int, err error) {
	if !object.IsKind(err, object.KindOverload) || !strings.Contains(err.Error(), "--max-streams") {
		return
	}
	if last, now := c.streamWarning.Load(), time.Now().Unix(); now-last >= 60 && c.streamWarning.CompareAndSwap(last, now) {
		c.opts.Logger.Warn("a node has too many streams; unless another has room, this client caches less and may miss notifications",
			"endpoint", c.nodes.urls[node].Host, "op", k.op, "error", err)
	}
}
