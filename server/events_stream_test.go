package server

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestBucketStreamRefusesBadRequests(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		for _, c := range [][2]string{{"", "photos"}, {"", "0000000000000000"}, {"", object.RootInode.String()}, {"?since=1:1", "0008000000000100"}} {
			if a := f.ask("GET", "/events"+c[0], "", api.HeaderEventsOf+": "+c[1]); a.status != 400 || !strings.Contains(a.body, api.HeaderEventsOf) {
				t.Errorf("%q: %d %s", c, a.status, a.body)
			}
		}
	})
}

func TestUnreadableBucketStaysHiddenFromStreamsAndRecords(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h, ctx := newRestrictedHolder(t), t.Context()
		stream, err := h.user.BucketEvents(ctx, h.roots["secret"])
		check(t, err)
		defer stream.Close()
		h.put("secret", "file")
		file, err := h.client.Lookup(ctx, h.roots["secret"], "file")
		check(t, err)
		for range 3 {
			if e, err := stream.Next(); err != nil || e.Inode != 0 {
				t.Fatalf("the user saw %+v: %v", e, err)
			}
		}
		_, err = h.client.Link(ctx, file.ID, h.roots["hers"], "link")
		check(t, err)
		link, err := h.user.Lookup(ctx, h.roots["hers"], "link")
		check(t, err)
		if file.Bucket != h.roots["secret"] || link.Bucket != 0 {
			t.Errorf("root sees the bucket %s, and the user %s", file.Bucket, link.Bucket)
		}
	})
}

// stalledWriter is a client that accepts each write only when the test receives it.
type stalledWriter struct {
	*httptest.ResponseRecorder
	writes chan string
	left   <-chan struct{}
}

func (w stalledWriter) Write(b []byte) (int, error) {
	select {
	case w.writes <- string(b):
	case <-w.left:
	}
	return len(b), nil
}

func TestStalledStreamHoldsOneSmallBatch(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{}), t.Context()
		_, err := f.client.CreateBucket(ctx, "long", "admin")
		check(t, err)
		w := stalledWriter{httptest.NewRecorder(), make(chan string), ctx.Done()}
		go f.s.Handler().ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "http://localhost/events", nil))
		const names = 60
		for i := range names { // JSON takes six bytes for each "<"
			_, err := f.client.Put(ctx, "long", fmt.Sprint(strings.Repeat("<", 250), i), strings.NewReader(""), api.PutOptions{})
			check(t, err)
		}
		for seen, start := 0, time.Now(); seen < names; {
			batch := <-w.writes
			if seen += strings.Count(batch, `"entry"`); len(batch) > 32<<10 || time.Since(start) > 0 {
				t.Fatalf("a write of %d bytes after %v, with %d names so far", len(batch), time.Since(start), seen)
			}
		}
	})
}

// A client resumes after the last index that it has seen, and a stream can end after any write.
func TestStreamWritesTheEventsOfAnEntryTogether(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{}), t.Context()
		_, err := f.client.CreateBucket(ctx, "long", "admin")
		check(t, err)
		name := func(i int) string { return fmt.Sprint(strings.Repeat("n", 250-2*i), i) }
		_, err = f.client.Put(ctx, "long", name(0), strings.NewReader(""), api.PutOptions{})
		check(t, err)
		w := stalledWriter{httptest.NewRecorder(), make(chan string), ctx.Done()}
		go f.s.Handler().ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "http://localhost/events", nil))
		<-w.writes
		const renames = 60
		for i := range renames {
			check(t, f.client.RenameObject(ctx, "long", name(i), api.Target{Bucket: "long", Key: api.Name(name(i + 1))}))
		}
		var last api.Event
		for done, start := false, time.Now(); !done; {
			for i, line := range strings.Split(strings.TrimSpace(<-w.writes), "\n") {
				var e api.Event
				check(t, json.Unmarshal([]byte(line), &e))
				if i == 0 && e.Index != 0 && e.Partition == last.Partition && e.Index == last.Index {
					t.Fatalf("two writes share the entry %d:%d", e.Partition, e.Index)
				}
				last, done = e, done || string(e.Name) == name(renames)
			}
			if time.Since(start) > time.Minute {
				t.Fatal("the last rename was not reported")
			}
		}
	})
}
