package control

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// keyWebhook is followed by the number of a bucket's root directory (8 bytes) → Webhook. That of number 0 says that some bucket
// had one, and stays for ever.
const keyWebhook = 'H'

// webhookKept is for how long the webhook of a deleted bucket is there, for what still is to be told.
const webhookKept = 7 * 24 * time.Hour

// Over reports whether a webhook is to be taken away, since its bucket was deleted long ago.
func (h *Webhook) Over(now time.Time) bool {
	return h.Ended != 0 && now.UnixNano()-h.Ended > int64(webhookKept)
}

// Webhook is who is told of changes in a bucket. Every node has all of them, and goes by them where it makes a change.
type Webhook struct {
	Bucket object.InodeID `cbor:"-"`                    // its root directory; in the key
	Name   string         `cbor:"1,keyasint,omitempty"` // the bucket's, which never changes
	URL    string         `cbor:"2,keyasint,omitempty"`
	// Events are names of S3's, or the beginnings of some with a "*"; none: all.
	Events []string `cbor:"3,keyasint,omitempty"`
	Prefix string   `cbor:"4,keyasint,omitempty"` // of keys
	Suffix string   `cbor:"5,keyasint,omitempty"`
	// Authorization is the value of that header, and Secret the key that messages are signed with. They are never shown.
	Authorization string `cbor:"6,keyasint,omitempty"`
	Secret        []byte `cbor:"7,keyasint,omitempty"`
	// Ended is when the bucket was deleted, ns since 1970.
	Ended int64 `cbor:"8,keyasint,omitempty"`
	// Off means that it wants no event. Since formats.WebhooksOff. The digest of the settings is of their JSON, which
	// must otherwise stay that of earlier releases.
	Off bool `cbor:"9,keyasint,omitempty" json:",omitempty"`
}

// SetWebhook gives a bucket a webhook (Hook), takes it away (neither), or notes that the bucket was deleted (Ended).
type SetWebhook struct {
	Bucket object.InodeID `cbor:"1,keyasint"`
	Hook   *Webhook       `cbor:"2,keyasint,omitempty"`
	Ended  bool           `cbor:"3,keyasint,omitempty"`
	Now    int64          `cbor:"4,keyasint,omitempty"` // the proposer's clock, ns, for Ended
}

// WebhookEvents are the names of events that a webhook can be told of.
var WebhookEvents = []string{
	"s3:ObjectCreated:Put", "s3:ObjectCreated:Copy", "s3:ObjectCreated:CompleteMultipartUpload",
	"s3:ObjectRemoved:Delete", "s3:ObjectRemoved:DeleteMarkerCreated",
}

// Limits of a webhook's settings, in bytes, and of its secret.
const (
	maxHookURL  = 2048
	maxHookText = 4096
	leastSecret = 24
	mostSecret  = 64
)

// Wants reports whether a webhook is to be told of an event.
func (h *Webhook) Wants(event, key string) bool {
	return !h.Off && strings.HasPrefix(key, h.Prefix) && strings.HasSuffix(key, h.Suffix) &&
		(len(h.Events) == 0 || slices.ContainsFunc(h.Events, func(of string) bool { return matches(of, event) }))
}

func matches(of, event string) bool {
	start, all := strings.CutSuffix(of, "*")
	return of == event || all && strings.HasPrefix(event, start)
}

// Validate says what is wrong with a webhook, as KindInvalid.
func (h *Webhook) Validate() error {
	u, err := url.Parse(h.URL)
	switch {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "": // the error would show the URL, which may be a secret
		return object.Errorf(object.KindInvalid, "the webhook's URL is invalid: give http://HOST/PATH or https://HOST/PATH")
	case u.User != nil:
		return object.Errorf(object.KindInvalid, "the webhook's URL contains a user name or password: give them as the authorization instead, which is never shown")
	case u.Fragment != "" || len(h.URL) > maxHookURL:
		return object.Errorf(object.KindInvalid, "the webhook's URL has a fragment (#) or more than %d bytes: remove the fragment, or shorten it", maxHookURL)
	case len(h.Prefix) > object.MaxKey || len(h.Suffix) > object.MaxKey:
		return object.Errorf(object.KindInvalid, "the webhook's prefix or suffix is longer than any key (%d bytes)", object.MaxKey)
	case len(h.Authorization) > maxHookText || strings.ContainsFunc(h.Authorization, func(r rune) bool { return r < ' ' || r > '~' }):
		return object.Errorf(object.KindInvalid, "the webhook's authorization is not a valid header value: give up to %d printable ASCII characters", maxHookText)
	case len(h.Secret) != 0 && (len(h.Secret) < leastSecret || len(h.Secret) > mostSecret):
		return object.Errorf(object.KindInvalid, "the webhook's secret has %d bytes: give %d to %d, in base64 (openssl rand -base64 32)", len(h.Secret), leastSecret, mostSecret)
	}
	for _, of := range h.Events {
		if !slices.ContainsFunc(WebhookEvents, func(event string) bool { return matches(of, event) }) {
			return object.Errorf(object.KindInvalid, "unknown event %q: choose from %s, or use a prefix followed by \"*\"", of, strings.Join(WebhookEvents, ", "))
		}
	}
	return nil
}

// ParseWebhookSecret reads a secret as Standard Webhooks has it: base64, with "whsec_" before it or not. "" is none.
func ParseWebhookSecret(s string) ([]byte, error) {
	b, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(s, "whsec_"))
	if err != nil { // it would say where, and so what
		return nil, object.Errorf(object.KindInvalid, "the webhook's secret is not valid base64: generate one with openssl rand -base64 32")
	}
	return b, nil
}

func webhookKey(bucket object.InodeID) []byte {
	return binary.BigEndian.AppendUint64([]byte{keyWebhook}, uint64(bucket))
}

func (s *change) setWebhook(c *SetWebhook) *Result {
	if n := olderThan(s.nodes(), formats.Webhooks.Protocol()); n != nil {
		return failf(object.KindVersion, "node %s runs a release that does not support webhooks: upgrade it first", n.ID)
	}
	key := webhookKey(c.Bucket)
	switch {
	case c.Bucket == 0:
		return failf(object.KindInvalid, "a webhook needs a bucket")
	case c.Ended:
		if h := load(s, key, func(b []byte) (*Webhook, error) { return decodeWebhook(key[1:], b) }); h != nil {
			h.Ended = c.Now
			s.store(key, h)
		}
	case c.Hook == nil:
		s.put(key, nil, nil)
	default:
		s.store(webhookKey(0), &Webhook{})
		s.store(key, c.Hook)
	}
	s.bump() // who has an older map does not know it
	return done()
}

// knowsWebhooks refuses a node of a release that would change objects without noting what a webhook is to be told.
func (s *change) knowsWebhooks(id NodeID, v Versions) *Result {
	if formats.Webhooks.In(v.Max) {
		return nil
	}
	_, some, err := s.txn.Get(webhookKey(0))
	switch {
	case err != nil:
		s.err = err
		return done()
	case some:
		return failf(object.KindVersion, "node %s runs a release that does not support webhooks, which this cluster uses: upgrade it", id)
	}
	return nil
}

func decodeWebhook(key, b []byte) (*Webhook, error) {
	h := &Webhook{}
	if err := decode("webhook", b, h); err != nil {
		return nil, err
	}
	if len(key) != 8 {
		return nil, damaged("webhook", "for %x", key)
	}
	h.Bucket = object.InodeID(binary.BigEndian.Uint64(key))
	return h, nil
}

// Webhook is that of a bucket, named by its root directory; nil: it has none.
func (s *State) Webhook(bucket object.InodeID) *Webhook {
	i, found := slices.BinarySearchFunc(s.Webhooks, bucket, func(h *Webhook, id object.InodeID) int { return cmp.Compare(h.Bucket, id) })
	if !found || bucket == 0 {
		return nil
	}
	return s.Webhooks[i]
}

// Same reports whether two webhooks of a bucket are set alike.
func (h *Webhook) Same(other *Webhook) bool {
	a, err := encode(h)
	b, err2 := encode(other)
	return err == nil && err2 == nil && bytes.Equal(a, b)
}
