// Package webhook delivers object changes to an HTTP server as S3
// event messages, in the form that MinIO sends, signed according to Standard Webhooks
// (standardwebhooks.com).
//
// This package is an implementation detail of BucketDB and is not meant to be used as an API.
package webhook

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/skshohagmiah/bucketdb/internal/inject"
)

// Target is who is told.
type Target struct {
	URL string
	// Authorization is the value of that header; a single word is a bearer token. "" is none.
	Authorization string
	Secret        []byte // messages are signed with it; empty: they are not
	// Epoch is the version of the settings that name the target. A pause that the target asked
	// for, with 410 Gone or Retry-After, ends when it grows.
	Epoch uint64
}

// Event is one change.
type Event struct {
	ID     string // the same however often the event is told
	Name   string // s3:ObjectCreated:Put, for one
	Time   time.Time
	Bucket string
	Key    string
	Tree   bool // the key is of a directory, and the event of all that is under it, too
	// Of an event of a key that leads to something new. Version may be there without the others.
	Size        *int64
	ETag        string
	ContentType string
	Version     string
}

// The message is that of S3, version 2.0, with the two fields before Records that MinIO adds.
type (
	message struct {
		EventName string
		Key       string
		Records   []record
	}
	record struct {
		EventVersion      string            `json:"eventVersion"`
		EventSource       string            `json:"eventSource"`
		AWSRegion         string            `json:"awsRegion"`
		EventTime         string            `json:"eventTime"`
		EventName         string            `json:"eventName"`
		UserIdentity      identity          `json:"userIdentity"`
		RequestParameters map[string]string `json:"requestParameters"`
		ResponseElements  map[string]string `json:"responseElements"`
		S3                entity            `json:"s3"`
	}
	identity struct {
		PrincipalID string `json:"principalId"`
	}
	entity struct {
		SchemaVersion   string `json:"s3SchemaVersion"`
		ConfigurationID string `json:"configurationId"`
		Bucket          bucket `json:"bucket"`
		Object          object `json:"object"`
	}
	bucket struct {
		Name          string   `json:"name"`
		OwnerIdentity identity `json:"ownerIdentity"`
		ARN           string   `json:"arn"`
	}
	object struct {
		Key         string `json:"key"` // as in a query of a URL
		Size        *int64 `json:"size,omitempty"`
		ETag        string `json:"eTag,omitempty"`
		ContentType string `json:"contentType,omitempty"`
		VersionID   string `json:"versionId,omitempty"`
		Sequencer   string `json:"sequencer"` // of one key: the greater string is the later event
	}
)

func (e *Event) message() message {
	parameters := map[string]string{}
	if e.Tree {
		parameters["recursive"] = "true"
	}
	return message{EventName: e.Name, Key: e.Bucket + "/" + e.Key, Records: []record{{
		EventVersion: "2.0", EventSource: "bucketdb:s3", EventName: e.Name, EventTime: e.Time.UTC().Format("2006-01-02T15:04:05.000Z"),
		RequestParameters: parameters, ResponseElements: map[string]string{},
		S3: entity{SchemaVersion: "1.0", ConfigurationID: "webhook", Bucket: bucket{Name: e.Bucket, ARN: "arn:aws:s3:::" + e.Bucket},
			Object: object{Key: url.QueryEscape(e.Key), Size: e.Size, ETag: e.ETag, ContentType: e.ContentType, VersionID: e.Version,
				Sequencer: fmt.Sprintf("%016X", e.Time.UnixNano())}},
	}}}
}

const (
	// timeout bounds one message and its answer, from when there is a connection, and connecting.
	timeout = 10 * time.Second
	// maxAnswer is how much of an answer is read, so that its connection can be used again.
	maxAnswer = 64 << 10
	// maxConns bounds the connections to one host.
	maxConns = 64
)

// Client sends events. It is safe for concurrent use.
type Client struct {
	http   http.Client
	pauses pauses
	now    func() time.Time // dates the signatures
}

// New makes a client. It follows no redirect: those who may set a URL said where to send to, and whoever answers there may not.
// It uses the network and the wall clock of env.
func New(env inject.Env) *Client {
	t := &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: env.Dialer(&net.Dialer{Timeout: timeout}), ForceAttemptHTTP2: true,
		TLSHandshakeTimeout: timeout, IdleConnTimeout: 90 * time.Second, MaxConnsPerHost: maxConns, MaxIdleConnsPerHost: maxConns}
	if env.WallClock == nil {
		env.WallClock = time.Now
	}
	return &Client{now: env.WallClock, http: http.Client{Transport: t,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

// Close ends idle connections.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// ErrRefused is of a target that answers, but does not take the event. Other errors may be about any event.
var ErrRefused = errors.New("it rejected the event")

var errSlow = fmt.Errorf("it did not respond within %v", timeout)

// Send tells of one event, and is nil once the target has answered with 2xx. Errors do not show the URL, which may have a secret in it.
func (c *Client) Send(ctx context.Context, t Target, e Event) error {
	if err := c.pauses.check(t, time.Now()); err != nil {
		return err
	}
	body, err := json.Marshal(e.message())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(math.MaxInt64, func() { cancel(errSlow) })
	defer late.Stop()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { late.Reset(timeout) }}) // others come first
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, t.URL, bytes.NewReader(body))
	if err != nil {
		return errors.New("the URL is invalid")
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("User-Agent", "BucketDB")
	if t.Authorization != "" {
		if !strings.Contains(t.Authorization, " ") {
			t.Authorization = "Bearer " + t.Authorization
		}
		r.Header.Set("Authorization", t.Authorization)
	}
	if err := sign(r.Header, t.Secret, e.ID, body, c.now()); err != nil {
		return err
	}
	answer, err := c.http.Do(r)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		if with, ok := errors.AsType[*url.Error](err); ok {
			err = with.Err
		}
		return err
	}
	defer answer.Body.Close()
	_, _ = io.CopyN(io.Discard, answer.Body, maxAnswer)
	if answer.StatusCode/100 != 2 && c.pauses.note(t, answer, time.Now()) {
		return fmt.Errorf("it responded %s", answer.Status)
	}
	switch answer.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return fmt.Errorf("it responded %s", answer.Status)
	}
	if answer.StatusCode/100 != 2 {
		return fmt.Errorf("%w: it responded %s", ErrRefused, answer.Status)
	}
	return nil
}

// sign adds the headers of Standard Webhooks. The id is there without a secret, too: it tells an event that came twice.
func sign(h http.Header, secret []byte, id string, body []byte, now time.Time) error {
	h.Set(standardwebhooks.HeaderWebhookID, id)
	h.Set(standardwebhooks.HeaderWebhookTimestamp, strconv.FormatInt(now.Unix(), 10))
	if len(secret) == 0 {
		return nil
	}
	w, err := standardwebhooks.NewWebhookRaw(secret)
	if err != nil {
		return err
	}
	signature, err := w.Sign(id, now, body)
	h.Set(standardwebhooks.HeaderWebhookSignature, signature)
	return err
}
