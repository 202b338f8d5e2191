package events

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/internal/simhook"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// replication/internal/mounts/events/DESIGN.md, "Writing a stream", has the reasons for these.
const (
	// A stream that has caught up pauses for pausePerStream times the other streams that get its events,
	// within these bounds. The least lets a change's response arrive before its event.
	pausePerStream     = 12 * time.Millisecond
	minPause, maxPause = 10 * time.Millisecond, 250 * time.Millisecond
	// batchBytes bounds one write. A line has at most lineBytes, and escapedBytes for each byte of its name.
	batchBytes              = 32 << 10
	lineBytes, escapedBytes = 256, 6
	// A heartbeat is due after heartbeatAfter, rounded to heartbeatGrid so that idle streams wake together.
	heartbeatAfter = api.HeartbeatEvery * 4 / 5
	heartbeatGrid  = api.HeartbeatEvery / 5
)

var buffers = sync.Pool{New: func() any { return new([batchBytes]byte) }}

// stream writes a subscription to one client.
type stream struct {
	*Service
	request *gin.Context
	sub     *replication.Subscription
	filter  *streamFilter // nil if the user may read all buckets

	batch     []*replication.SharedEvent
	more      bool // events are waiting that did not fit the batch
	behind    bool // as the client was last told
	heartbeat *time.Timer
}

// run returns nil once the client has left, the server is stopping, or the client should ask again.
func (st *stream) run(ctx context.Context) error {
	st.heartbeat = time.NewTimer(heartbeatAfter)
	defer st.heartbeat.Stop()
	for { // the first line tells the client that every later change will be reported
		caughtUp := len(st.batch) > 0 && !st.more
		if err := st.write(); err != nil {
			return err
		}
		if caughtUp {
			st.pause(ctx)
		}
		err := st.await(ctx)
		if ctx.Err() != nil || simhook.Strikes(simhook.DropEventStream) {
			return nil
		}
		if err != nil {
			return object.WithOp(err, "events", "", "")
		}
		if err := st.reauthorizeStream(st.request); err != nil {
			return err
		}
	}
}

func (st *stream) interval() time.Duration {
	return min(max(time.Duration(st.sub.Audience()-1)*pausePerStream, minPause), maxPause)
}

func (st *stream) pause(ctx context.Context) {
	_ = wait.Sleep(ctx, st.interval()) // run checks ctx
}

// await fills the batch with events that pass the filter, or returns when a heartbeat is due.
func (st *stream) await(ctx context.Context) error {
	for {
		wake, err := st.read()
		read := len(st.batch)
		if read > 0 && st.filter != nil {
			st.batch = st.filter.apply(ctx, st.batch)
		}
		if len(st.batch) > 0 || err != nil {
			return err
		}
		var resume <-chan time.Time
		if st.more {
			resume = time.After(0)
		} else if read > 0 { // other users' changes are filtered in batches too
			wake, resume = nil, time.After(st.interval())
		}
		select {
		case <-wake:
		case <-resume:
		case <-st.heartbeat.C:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// read takes as many events as fit one write, beside a heartbeat and a gap. It adds the rest of the
// last log entry, because a client resumes after whole entries.
func (st *stream) read() (wake <-chan struct{}, err error) {
	size := 2 * lineBytes
	wake, err = st.sub.Read(func(e *replication.SharedEvent) bool {
		if size += lineBytes + escapedBytes*len(e.Name); size > batchBytes && len(st.batch) > 0 {
			if last := st.batch[len(st.batch)-1]; e.Partition != last.Partition || e.Index != last.Index {
				return false
			}
		}
		st.batch = append(st.batch, e)
		return true
	})
	st.more = wake == nil
	return wake, err
}

// write sends the batch, after a heartbeat if it is empty, or if the stream is or was behind.
func (st *stream) write() error {
	now, behind := time.Now(), false
	if st.filter != nil {
		st.batch, behind = st.filter.complete(st.batch)
	}
	behind = behind || st.Node.Behind()
	buffer := buffers.Get().(*[batchBytes]byte)
	defer buffers.Put(buffer)
	lines := buffer[:0]
	if len(st.batch) == 0 || behind || st.behind {
		lines = append(lines, lineOf(api.Event{Kind: api.EventHeartbeat, Time: now.UTC(), Behind: behind})...)
	}
	for _, e := range st.batch {
		lines = append(lines, e.Encoded(encode)...)
	}
	clear(st.batch[:cap(st.batch)]) // a stalled client must not keep events that leave the ring
	st.batch, st.behind = st.batch[:0], behind
	st.heartbeat.Reset(now.Add(heartbeatAfter).Round(heartbeatGrid).Sub(now))
	if _, err := st.request.Writer.Write(lines); err != nil {
		return rest.Disconnected(err)
	}
	st.request.Writer.Flush()
	return nil
}

func encode(e *replication.Event) []byte {
	return lineOf(api.Event{Kind: string(e.Kind), Partition: e.Partition, Index: e.Index, Dir: api.ID(e.Dir), Name: api.Name(e.Name),
		Inode: api.ID(e.Inode), Removed: api.ID(e.Removed), Unlinked: api.ID(e.Unlinked), Version: e.Version, Time: e.Time})
}

func lineOf(e api.Event) []byte {
	line, _ := json.Marshal(e) // only a year beyond 9999 could fail, which Unix nanoseconds cannot reach
	return append(line, '\n')
}
