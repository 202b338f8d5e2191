package simulate

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// record has a paragraph for each change. APIs with the same outcome share a line.
func record(cells []*cell) string {
	var paragraphs []string
	for _, ch := range changes {
		var outcomes, entries []string
		apis := map[string][]string{}
		for _, c := range cells {
			if c.change != ch.name {
				continue
			}
			outcome := c.outcome()
			if apis[outcome] == nil {
				outcomes = append(outcomes, outcome)
			}
			apis[outcome], entries = append(apis[outcome], c.api), append(entries, fmt.Sprint(c.api, " ", c.entries))
		}
		text := strings.TrimSuffix(ch.name+": "+ch.files, ": ") + "\n"
		for _, outcome := range outcomes {
			text += fmt.Sprintf("  %-24s %s\n", strings.Join(apis[outcome], " "), outcome)
		}
		paragraphs = append(paragraphs, text+fmt.Sprintf("  %-24s %s\n", "entries", strings.Join(entries, ", ")))
	}
	return strings.Join(paragraphs, "\n")
}

func withoutEntries(record string) string {
	return regexp.MustCompile(`(?m)^  entries .*\n`).ReplaceAllString(record, "")
}

// outcome describes the error, the versions of each key, and the events.
func (c *cell) outcome() string {
	versions := map[string][]string{}
	for _, v := range c.versions("") {
		if key := string(v.Object.Key); c.shows(key) {
			text := c.describe(v)
			if c.everVersioned && v.ID == "null" && !strings.HasSuffix(key, "/") {
				text += " null"
			}
			versions[key] = append(versions[key], text)
		}
	}
	outside, err := c.admin.List(c.ctx, otherBucket, api.ListOptions{Prefix: c.prefix})
	must(c.t, err)
	for _, o := range outside.Objects {
		name := c.key(otherBucket)
		versions[name] = append(versions[name], strings.TrimPrefix(string(o.Key), c.prefix))
	}
	text := cmp.Or(c.byName(versions), "nothing")
	if events := c.byName(c.events.all()); events != "" {
		text += " | " + events
	}
	if c.err != nil {
		text = "REFUSED (" + causeOf(c.err) + ") " + text
	}
	return text
}

func (c *cell) shows(key string) bool {
	name, inside := strings.CutPrefix(key, c.prefix)
	return inside && name != "" && !slices.Contains(warmUps, name)
}

func (c *cell) byName(byKey map[string][]string) string {
	var all []string
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		if c.shows(key) {
			all = append(all, strings.TrimPrefix(key, c.prefix)+": "+strings.Join(byKey[key], ", "))
		}
	}
	return strings.Join(all, "; ")
}

func causeOf(err error) string {
	if refusal, ok := errors.AsType[smithy.APIError](err); ok {
		return refusal.ErrorCode()
	}
	return object.KindOf(err).String()
}

// versions returns those of the names with a prefix, the latest of each first.
func (c *cell) versions(prefix string) []api.Version {
	page, err := c.admin.Versions(c.ctx, bucket, api.ListOptions{Prefix: c.key(prefix)})
	must(c.t, err)
	return page.Versions
}

func (c *cell) describe(v api.Version) string {
	if v.Marker {
		return "marker"
	}
	if strings.HasSuffix(string(v.Object.Key), "/") {
		return "directory"
	}
	out, err := c.adminS3.GetObject(c.ctx, &s3.GetObjectInput{Bucket: new(bucket), Key: new(string(v.Object.Key)), VersionId: &v.ID})
	must(c.t, err)
	defer out.Body.Close()
	data, err := io.ReadAll(out.Body)
	must(c.t, err)
	n, err := c.cluster.Nodes[0].Store().GetAttr(c.ctx, object.InodeID(v.Object.Inode))
	must(c.t, err)
	text := fmt.Sprintf("%q", strings.Replace(string(data), twoChunks, "large…", 1))
	if v.Object.Target != "" {
		text += " symlink"
	} else if n.Mode != 0o644 {
		text += fmt.Sprintf(" mode %o", n.Mode)
	}
	if out.ServerSideEncryption != "" {
		text += " encrypted"
	}
	if out.ObjectLockMode != "" {
		text += " retained"
	}
	return text
}

// countEntry counts the entries that change a file or upload one. Those of claims, leases, grants,
// webhooks and garbage follow their own clocks.
func (m *matrix) countEntry(entry []byte) {
	c, err := namespace.DecodeCommand(entry)
	if err != nil {
		m.t.Error(err)
		return
	}
	if c.TakeClaims != nil {
		return
	}
	changesFiles := len(c.Footprint()) > 0 && c.Unclaim == nil && c.Labels == nil
	if changesFiles || c.Grows() && c.Catalog == nil || c.Prepare != nil || c.Decide != nil || c.Finish != nil || c.EndUpload != nil {
		m.proposed.Add(1)
	}
}

// eventLog is a webhook.
type eventLog struct {
	mu    sync.Mutex
	byKey map[string][]string
}

func (l *eventLog) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var event struct{ EventName, Key string }
	if err := json.NewDecoder(r.Body).Decode(&event); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if key := strings.TrimPrefix(event.Key, bucket+"/"); l.byKey != nil {
		l.byKey[key] = append(l.byKey[key], event.EventName[strings.LastIndex(event.EventName, ":")+1:])
	}
}

// start ends the time in which events are dropped.
func (l *eventLog) start() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.byKey = map[string][]string{}
}

func (l *eventLog) all() map[string][]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.byKey)
}
