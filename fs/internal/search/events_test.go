package search

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/skshohagmiah/bucketdb/fs/internal/search/model"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// event is what a webhook has heard.
type event struct {
	created bool
	size    int
}

// receiver is a bucket's webhook. It is safe for concurrent use, and a nil one expects nothing.
type receiver struct {
	mu       sync.Mutex
	ids      map[string]bool
	heard    map[string][]event // by key, without duplicates
	expected map[string][]event
}

func (s *site) startReceiver() *receiver {
	r := &receiver{ids: map[string]bool{}, heard: map[string][]event{}, expected: map[string][]event{}}
	_, err := s.admin.SetWebhook(s.ctx, bucket, api.Webhook{URL: sim.HTTPServer(s.t, r).URL})
	must(s.t, err)
	return r
}

func (r *receiver) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	var message struct {
		EventName, Key string
		Records        [1]struct {
			S3 struct{ Object struct{ Size int } }
		}
	}
	if err := json.NewDecoder(request.Body).Decode(&message); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if id, key := request.Header.Get("webhook-id"), strings.TrimPrefix(message.Key, bucket+"/"); !r.ids[id] {
		r.ids[id] = true
		r.heard[key] = append(r.heard[key], event{strings.HasPrefix(message.EventName, "s3:ObjectCreated:"), message.Records[0].S3.Object.Size})
	}
}

// expect notes a put that was acknowledged.
func (r *receiver) expect(key string, size int) {
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.expected[key] = append(r.expected[key], event{true, size})
	}
}

// lacks returns an error for a put of which no event has come.
func (r *receiver) lacks() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, expected := range r.expected {
		heard := slices.Clone(r.heard[key])
		for _, e := range expected {
			i := slices.Index(heard, e)
			if i < 0 {
				return fmt.Errorf("%s has had %+v, and the webhook has heard %+v", key, expected, r.heard[key])
			}
			heard = slices.Delete(heard, i, i+1)
		}
	}
	return nil
}

// contradicts returns an error unless the last event of each shared name says whether that exists.
// Directories that move are left out, because their events concern no file.
func (r *receiver) contradicts(a *arena, tree *model.Tree) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, dir := range mainDirs {
		for i := range sharedNames {
			key := path.Join(dir, fmt.Sprint(i))
			_, exists := tree.Files[key]
			if heard := r.heard[a.prefix+key]; exists != (len(heard) > 0 && heard[len(heard)-1].created) {
				return fmt.Errorf("%s exists: %t, and the webhook has heard %+v", a.prefix+key, exists, heard)
			}
		}
	}
	return nil
}

func (w *world) checkEvents() {
	source := w.source.Load()
	if source.events == nil {
		return
	}
	w.note("PHASE events")
	for _, s := range w.sites {
		w.eventually("a webhook has not heard of a put", s.events.lacks)
	}
	for _, a := range w.arenas.followed() {
		if a.final != nil && !a.unreported.Load() {
			w.eventually("a key's last event is not its last change", func() error { return source.events.contradicts(a, a.final) })
		}
	}
}
