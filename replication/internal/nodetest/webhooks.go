package nodetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/bucket/webhooks"
)

// Receiver takes what webhooks are told, unless it is down.
type Receiver struct {
	*httptest.Server
	Down atomic.Bool

	Mu     sync.Mutex
	Events []string          // name and key, and the size where something was created
	ids    map[string]string // of all events that ever came
	Bad    error             // of what came and is no message
	Refuse string            // a key whose events it does not take
}

var errRefuse = errors.New("not this one")

const hookSecret = "a secret of thirty-two characters"

// NewReceiver starts a webhook endpoint in the simulation.
func NewReceiver(t *testing.T) *Receiver {
	r := &Receiver{ids: map[string]string{}}
	r.Server = sim.HTTPServer(t, http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if r.Down.Load() {
			http.Error(w, "later", http.StatusServiceUnavailable)
			return
		}
		r.Mu.Lock()
		defer r.Mu.Unlock()
		if err := r.take(q); errors.Is(err, errRefuse) {
			http.Error(w, err.Error(), http.StatusUnprocessableEntity)
		} else if err != nil {
			r.Bad = err
		}
	}))
	return r
}

func (r *Receiver) take(q *http.Request) error {
	body, err := io.ReadAll(q.Body)
	if err != nil {
		return err
	}
	w, err := standardwebhooks.NewWebhookRaw([]byte(hookSecret))
	if err == nil {
		err = w.Verify(body, q.Header)
	}
	if got := q.Header.Get("Authorization"); err == nil && got != "Bearer word" {
		err = fmt.Errorf("authorization %q", got)
	}
	var m struct {
		EventName, Key string
		Records        []struct {
			EventName         string
			RequestParameters map[string]string
			S3                struct {
				Bucket struct{ Name string }
				Object struct {
					Key, ETag string
					Size      *int64
				}
			}
		}
	}
	if err == nil {
		err = json.Unmarshal(body, &m)
	}
	if err != nil {
		return err
	}
	if len(m.Records) != 1 {
		return fmt.Errorf("it has %d records: %s", len(m.Records), body)
	}
	o := m.Records[0].S3.Object
	key, err := url.QueryUnescape(o.Key)
	if err != nil || m.Key != m.Records[0].S3.Bucket.Name+"/"+key || m.EventName != m.Records[0].EventName {
		return fmt.Errorf("it contradicts itself: %s, %w", body, err)
	}
	if r.Refuse != "" && strings.HasPrefix(key, r.Refuse) {
		return errRefuse
	}
	event := strings.TrimPrefix(m.EventName, "s3:") + " " + key
	if o.Size != nil {
		event += fmt.Sprint(" ", *o.Size)
		if o.ETag == "" && !strings.HasSuffix(key, "/") {
			return fmt.Errorf("it has no ETag: %s", body)
		}
	}
	if m.Records[0].RequestParameters["recursive"] == "true" {
		event += " and all under it"
	}
	id := q.Header.Get(standardwebhooks.HeaderWebhookID)
	if was, ok := r.ids[id]; ok { // it comes at least once
		if was != event {
			return fmt.Errorf("%s and %s have the id %s", was, event, id)
		}
		return nil
	}
	r.ids[id] = event
	r.Events = append(r.Events, event)
	return nil
}

// Wait waits until all events have come, and forgets them. Others that come are an error.
func (r *Receiver) Wait(t *testing.T, want ...string) {
	t.Helper()
	slices.Sort(want)
	Eventually(t, "events", func() error {
		r.Mu.Lock()
		defer r.Mu.Unlock()
		got := slices.Clone(r.Events)
		slices.Sort(got)
		if r.Bad != nil {
			t.Fatal(r.Bad)
		}
		for _, e := range got {
			if !slices.Contains(want, e) {
				t.Fatalf("%s came, wanted are %q", e, want)
			}
		}
		if len(got) > len(want) {
			t.Fatalf("%q came, wanted are %q", got, want)
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("%q of %q", got, want)
		}
		r.Events = nil
		return nil
	})
}

// Tell has a bucket tell a receiver.
func (r *Receiver) Tell(t *testing.T, n *Node, bucket string, change func(*replication.Webhook)) {
	t.Helper()
	h := &replication.Webhook{URL: r.URL, Secret: []byte(hookSecret), Authorization: "word"}
	if change != nil {
		change(h)
	}
	if err := n.SetWebhook(t.Context(), bucket, h); err != nil {
		t.Fatal(err)
	}
}

// UseLinkEvents gives a new file further names before its event is due, and removes the last of them.
func UseLinkEvents(t *testing.T, n *Node) {
	ctx, r := t.Context(), NewReceiver(t)
	b, err := n.CreateBucket(ctx, "hooked", "me")
	Must(t, err)
	here, there := DirIn(t, n, b.Root, "here", 1), DirIn(t, n, b.Root, "there", 2)
	r.Tell(t, n, b.Name, func(h *replication.Webhook) { h.Events = []string{webhooks.EventPut} })
	file := NewFile(t, n, here, "f", "1").ID
	for _, name := range []string{"g", "removed"} {
		_, err = n.Link(ctx, file, there, name)
		Must(t, err)
	}
	Must(t, n.Unlink(ctx, there, "removed"))
	r.Wait(t, "ObjectCreated:Put here/f 1", "ObjectCreated:Put there/g 1")
	WriteAt(t, n, file, 1, []byte("2"))
	r.Wait(t, "ObjectCreated:Put here/f 2", "ObjectCreated:Put there/g 2")
}
