package control

import (
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// TestOldNodesAndWebhooks: no bucket has a webhook while a member would not tell it, and once one had, no such node comes in, or back.
// That of a bucket that was deleted is there for a week more.
func TestOldNodesAndWebhooks(t *testing.T) {
	s, old, update := besideAnOlder(t, formats.Webhooks.Protocol())
	set := func(bucket object.InodeID, url string) *Command {
		c := &SetWebhook{Bucket: bucket}
		if url != "" {
			c.Hook = &Webhook{Name: "box", URL: url}
		}
		return &Command{SetWebhook: c}
	}
	s.refused(object.KindVersion, "upgrade", set(9, "http://a"))
	s.refused(object.KindVersion, "upgrade", set(9, ""))
	s.ok(update(2, formats.Webhooks.Protocol()))
	s.refused(object.KindInvalid, "bucket", set(0, "http://a"))
	want := func(bucket object.InodeID, url string) *Webhook {
		t.Helper()
		view := s.part.View()
		defer view.Close()
		state, err := Load(view, nil)
		if err != nil {
			t.Fatal(err)
		}
		if h := state.Webhook(bucket); (h == nil) != (url == "") || h != nil && h.URL != url {
			t.Fatalf("bucket %d has %+v, want %q", bucket, h, url)
		}
		return state.Webhook(bucket)
	}
	s.ok(set(9, "http://a"))
	s.ok(set(8, "http://b"))
	s.ok(set(8, ""))
	want(9, "http://a")
	want(8, "")
	s.ok(&Command{SetWebhook: &SetWebhook{Bucket: 9, Ended: true, Now: 2}})
	if h := want(9, "http://a"); h.Over(time.Unix(0, 2).Add(webhookKept)) || !h.Over(time.Unix(0, 3).Add(webhookKept)) {
		t.Errorf("%+v does not end after a week", h)
	}
	s.refused(object.KindVersion, "upgrade", update(3, formats.Webhooks.Protocol()-1))
	another := joinOf("n2", 3)
	another.Versions = old.Versions
	s.refused(object.KindVersion, "upgrade", &Command{Join: another})
}
