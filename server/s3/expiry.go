package s3

import (
	"net/http"
	"net/url"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rulesFresh is for how long a bucket's lifecycle rules are believed, which each answer about an object tells of.
const rulesFresh = 5 * time.Second

type knownRules struct {
	rules *lifecycle.Configuration // nil: there are none
	until time.Time
}

// forget has what is remembered of a bucket's configurations asked for anew.
func (g *Gateway) forget(bucket string) {
	g.rules.Delete(bucket)
	g.authority().Forget(bucket)
}

// lifecycle is that of the request's bucket; nil: it has none, or nobody can tell.
func (x *call) lifecycle() *lifecycle.Configuration {
	if k, ok := x.g.rules.Load(x.bucket); ok && time.Now().Before(k.(*knownRules).until) {
		return k.(*knownRules).rules
	}
	b, err := x.node.Bucket(x.ctx, x.bucket)
	if err != nil {
		x.g.rules.Delete(x.bucket)
		return nil
	}
	k := &knownRules{until: time.Now().Add(rulesFresh)}
	if raw := b.Xattrs[attrLifecycle]; len(raw) > 0 {
		if l, err := parseLifecycle(raw); err == nil {
			k.rules = &l
		}
	}
	x.g.rules.Store(x.bucket, k)
	return k.rules
}

// tellExpiry says when the bucket's rules will end an object, and which one does.
func (x *call) tellExpiry(n *object.Inode) {
	l := x.lifecycle()
	if l == nil || n.IsDir() || x.query.Get("versionId") != "" { // the rules say something else of old versions
		return
	}
	if end, rule := l.Expiry(x.key, n); !end.IsZero() {
		x.set("X-Amz-Expiration", `expiry-date="`+end.UTC().Format(http.TimeFormat)+`", rule-id="`+url.QueryEscape(rule)+`"`)
	}
}

// tellAbort says when the bucket's rules will end an upload that nobody completes, and which one does.
func (x uploadCall) tellAbort(started time.Time) {
	l := x.lifecycle()
	if l == nil {
		return
	}
	if end, rule := l.AbortDate(x.key, started); !end.IsZero() {
		x.set("X-Amz-Abort-Date", end.UTC().Format(http.TimeFormat))
		x.set("X-Amz-Abort-Rule-Id", rule)
	}
}

// withMinimum adds from which size on objects go to other storage classes, which is Amazon's own setting: some clients wait until they read it.
func withMinimum(serve func(*call) error) func(*call) error {
	return func(x *call) error {
		x.set("X-Amz-Transition-Default-Minimum-Object-Size", "all_storage_classes_128K")
		return serve(x)
	}
}
