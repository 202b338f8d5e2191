package s3

import (
	"context"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (f *fixture) keys() (keys []string) {
	f.t.Helper()
	page, err := f.node.List(f.t.Context(), "box", replication.ListOptions{})
	if err != nil {
		f.t.Fatal(err)
	}
	for _, o := range page.Objects {
		keys = append(keys, o.Key)
	}
	return keys
}

// TestLifecycle: the worker ends what the rules speak of, once its time has come, and never what was put in the place of that meanwhile.
func TestLifecycle(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	ctx := t.Context()
	for _, key := range []string{"keep", "log/1", "log/2", "log/replaced", "other/tagged", "other/untagged"} {
		f.put(key, key)
	}
	f.want(200, "PUT", "/box/other/tagged?tagging", "<Tagging><TagSet><Tag><Key>temp</Key><Value>yes</Value></Tag></TagSet></Tagging>")
	for _, key := range []string{"log/upload", "upload"} {
		if _, err := f.CreateMultipartUpload(ctx, &sdk.CreateMultipartUploadInput{Bucket: box, Key: &key}); err != nil {
			t.Fatal(err)
		}
	}
	rules := []types.LifecycleRule{
		{ID: aws.String("logs"), Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Prefix: aws.String("log/")}, Expiration: &types.LifecycleExpiration{Days: aws.Int32(30)},
			AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: aws.Int32(2)}},
		{Status: types.ExpirationStatusEnabled, Filter: &types.LifecycleRuleFilter{Tag: &types.Tag{Key: aws.String("temp"), Value: aws.String("yes")}}, Expiration: &types.LifecycleExpiration{Days: aws.Int32(1)}},
		{Status: types.ExpirationStatusDisabled, Filter: &types.LifecycleRuleFilter{}, Expiration: &types.LifecycleExpiration{Days: aws.Int32(1)}},
	}
	if _, err := f.PutBucketLifecycleConfiguration(ctx, &sdk.PutBucketLifecycleConfigurationInput{Bucket: box, LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: rules}}); err != nil {
		t.Fatal(err)
	}
	got, err := f.GetBucketLifecycleConfiguration(ctx, &sdk.GetBucketLifecycleConfigurationInput{Bucket: box})
	if err != nil || len(got.Rules) != 3 || *got.Rules[0].Expiration.Days != 30 || *got.Rules[1].Filter.Tag.Key != "temp" {
		t.Errorf("%+v, %v", got, err)
	}

	// A clock that is ahead, and somebody who replaces an object when it is about to be judged, and takes the tag off another one.
	ahead, replace := time.Duration(0), false
	e := NewExpirer(f.s, f.node, slog.New(slog.DiscardHandler))
	e.now = func() time.Time {
		if replace {
			replace = false
			f.put("log/replaced", "log/replaced") // the same content: its entity tag alone would not tell
			f.want(204, "DELETE", "/box/other/untagged?tagging", "")
		}
		return time.Now().Add(ahead)
	}
	round := func(days int, want ...string) {
		t.Helper()
		ahead = time.Duration(days) * day
		if err := e.round(ctx); err != nil {
			t.Fatal(err)
		}
		if keys := f.keys(); !slices.Equal(keys, want) {
			t.Errorf("after %d days: %v, want %v", days, keys, want)
		}
	}
	round(0, "keep", "log/1", "log/2", "log/replaced", "other/tagged", "other/untagged")
	round(4, "keep", "log/1", "log/2", "log/replaced", "other/untagged")
	uploads, err := f.node.Uploads(ctx, "box", "", "", 10)
	if err != nil || len(uploads) != 1 || uploads[0].Key != "upload" {
		t.Errorf("uploads: %+v, %v", uploads, err)
	}
	ahead = 32 * day
	b, err := f.node.Bucket(ctx, "box")
	if err != nil {
		t.Fatal(err)
	}
	l, err := parseLifecycle(b.Xattrs[attrLifecycle])
	if err != nil {
		t.Fatal(err)
	}
	other := b
	other.Xattrs = map[string][]byte{attrLifecycle: []byte("taken back")}
	if err := e.objects(ctx, other, &l, &tally{e: e}); !object.IsKind(err, object.KindStale) || !slices.Contains(f.keys(), "log/1") {
		t.Errorf("rules that the bucket does not have any more: %v, %v", err, f.keys())
	}
	f.want(200, "PUT", "/box/other/untagged?tagging", "<Tagging><TagSet><Tag><Key>temp</Key><Value>yes</Value></Tag></TagSet></Tagging>")
	replace = true
	if err := e.objects(ctx, b, &l, &tally{e: e}); err != nil {
		t.Fatal(err)
	}
	if keys := f.keys(); !slices.Equal(keys, []string{"keep", "log/replaced", "other/untagged"}) {
		t.Errorf("with an object that was replaced, and one that lost its tag: %v", keys)
	}

	// Run does it by itself, and at once after a start.
	e.now = func() time.Time { return time.Now().Add(33 * day) }
	run, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() { defer close(ended); e.Run(run) }()
	for deadline := time.Now().Add(time.Minute); slices.Contains(f.keys(), "log/replaced"); time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the worker does not run")
		}
	}
	cancel()
	<-ended
	f.want(204, "DELETE", "/box?lifecycle", "")
	f.want(404, "GET", "/box?lifecycle", "", "NoSuchLifecycleConfiguration")
}

// TestLifecycleOfVersions: versions end that were replaced long enough ago, but for the newest of them, and then the delete marker that is left alone.
func TestLifecycleOfVersions(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.versioned(types.BucketVersioningStatusEnabled)
	var ids []string
	for _, body := range []string{"1", "2", "3"} {
		ids = append(ids, *f.put("log/o", body).VersionId)
	}
	other, last := *f.put("other", "1").VersionId, *f.put("other", "2").VersionId
	marker := *f.drop("log/o", "").VersionId
	set := func(rule string) {
		f.want(200, "PUT", "/box?lifecycle", lifecycleXML("<Status>Enabled</Status><Filter><Prefix>log/</Prefix></Filter>"+rule))
	}
	e := NewExpirer(f.s, f.node, slog.New(slog.DiscardHandler))
	days := 0
	e.now = func() time.Time { return time.Now().Add(time.Duration(days) * day) }
	round := func(after int, want ...string) {
		t.Helper()
		days = after
		if err := e.round(t.Context()); err != nil {
			t.Fatal(err)
		}
		f.wantVersions(append(want, "other="+other, "other="+last+"*")...)
	}
	set("<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays><NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration>")
	round(1, "log/o!="+marker+"*", "log/o="+ids[0], "log/o="+ids[1], "log/o="+ids[2])
	round(5, "log/o!="+marker+"*", "log/o="+ids[2])
	set("<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>")
	round(6, "log/o!="+marker+"*")
	round(7)
}

func lifecycleXML(rule string) string {
	return "<LifecycleConfiguration><Rule>" + rule + "</Rule></LifecycleConfiguration>"
}

func TestWrongLifecycle(t *testing.T) {
	t.Parallel()
	const on, days = "<Status>Enabled</Status>", "<Expiration><Days>1</Days></Expiration>"
	for rule, want := range map[string]string{
		on + days + "<Filter/>": "", on + days + "<Prefix>a</Prefix>": "",
		on + days + "<Filter><And><Prefix>a</Prefix><Tag><Key>k</Key><Value>v</Value></Tag><ObjectSizeGreaterThan>5</ObjectSizeGreaterThan></And></Filter>":                 "",
		on + "<Filter/><Expiration><Date>2030-01-02T00:00:00.000Z</Date></Expiration>":                                                                                      "",
		on + "<Filter/><Expiration><Date>2030-01-02T01:00:00Z</Date></Expiration>":                                                                                          "midnight",
		on + "<Filter/><Expiration><Days>0</Days></Expiration>":                                                                                                             "positive",
		on + "<Filter/><Expiration><Days>1</Days><Date>2030-01-02T00:00:00Z</Date></Expiration>":                                                                            "either Days or a Date",
		on + "<Filter/><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>":                                                                "",
		on + "<Filter/><Expiration><Days>1</Days><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>":                                                  "alone",
		on + "<Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>":                 "has none",
		on + "<Filter/>" + days + "<Transition><Days>1</Days><StorageClass>GLACIER</StorageClass></Transition>":                                                             "one storage class",
		on + "<Filter/>" + days + "<NoncurrentVersionExpiration/>":                                                                                                          "NoncurrentDays",
		on + "<Filter/><NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays><NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration>":   "",
		on + "<Filter/><NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays><NewerNoncurrentVersions>101</NewerNoncurrentVersions></NoncurrentVersionExpiration>": "between 1 and 100",
		on + "<Filter/>" + days + "<Surprise/>": "Surprise",
		on + days + "<Filter><And><prefix>a</prefix><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter>": "prefix",
		on + days + "<Filter>logs/</Filter>":                                                                                     "write <Prefix>logs/</Prefix>",
		on + days + "<Filter><And></And></Filter>":                                                                               "no criteria",
		on + days + "<Filter><Prefix>tmp/</Prefix><Prefix/></Filter>":                                                            "Prefix stands twice",
		on + days + "<Filter><Prefix>tmp/</Prefix></Filter><Filter/>":                                                            "Filter stands twice",
		on + "<Filter/><Expiration><Days>30</Days><Days>1</Days></Expiration>":                                                   "Days stands twice",
		on + "<Filter/><Expiration><Days>99999999999</Days></Expiration>":                                                        "out of range",
		on + days + "<Filter><And><Tag><Key>k</Key><Value>v</Value></Tag><Tag><Key>l</Key><Value>v</Value></Tag></And></Filter>": "",
		on + days:          "needs a Filter",
		on + "<Filter/>":   "At least one action",
		days + "<Filter/>": "Status",
		on + days + "<Filter><Prefix>a</Prefix><ObjectSizeLessThan>5</ObjectSizeLessThan></Filter>":                                                                                     "one criterion",
		on + days + "<Filter><And><ObjectSizeGreaterThan>4</ObjectSizeGreaterThan><ObjectSizeLessThan>5</ObjectSizeLessThan></And></Filter>":                                            "no object is larger",
		on + "<Filter><ObjectSizeLessThan>5</ObjectSizeLessThan></Filter><AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>": "cannot be specified",
	} {
		_, err := checkLifecycle([]byte(lifecycleXML(rule)))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", rule, err, want)
		}
	}
}

// TestDue: an end comes with the first midnight after its days.
func TestDue(t *testing.T) {
	t.Parallel()
	for since, want := range map[string]string{"2026-03-01T10:00:00Z": "2026-03-04T00:00:00Z", "2026-03-01T00:00:00Z": "2026-03-03T00:00:00Z", "2026-03-01T23:30:00-02:00": "2026-03-05T00:00:00Z"} {
		at, err := time.Parse(time.RFC3339, since)
		if err != nil {
			t.Fatal(err)
		}
		if got := due(at, 2).Format(time.RFC3339); got != want {
			t.Errorf("%s: %s, want %s", since, got, want)
		}
	}
	// However many days there are, they are still to come.
	for _, days := range []string{"106752", "999999", "2147483647"} {
		far, err := parseLifecycle([]byte(lifecycleXML("<Status>Enabled</Status><Filter/><Expiration><Days>" + days + "</Days></Expiration>" +
			"<AbortIncompleteMultipartUpload><DaysAfterInitiation>" + days + "</DaysAfterInitiation></AbortIncompleteMultipartUpload>")))
		if err != nil {
			t.Fatal(err)
		}
		now := time.Now()
		if far.expired("new", &object.Inode{Type: object.TypeRegular, Btime: now.UnixNano()}, now) || far.abandoned("new", now, now) {
			t.Errorf("%s days are over at once", days)
		}
	}
	// The age of a file is not what it says of itself, neither when it is made nor when it is changed.
	l := lifecycle{Rules: []lifecycleRule{{Status: enabled, Filter: &lifecycleFilter{}, Expiration: &expiration{Days: aws.Int32(1)}}}}
	old := &object.Inode{Type: object.TypeRegular, Mtime: 1, Btime: time.Now().UnixNano()}
	if l.expired("restored", old, time.Now()) || !l.expired("restored", old, time.Now().Add(3*day)) {
		t.Error("a file that was made now with a modification time of long ago")
	}
	changed := &object.Inode{Type: object.TypeRegular, Mtime: 1, Btime: 1, Ctime: time.Now().UnixNano()}
	if l.expired("overwritten", changed, time.Now()) {
		t.Error("a file that was overwritten now, and then given a modification time of long ago")
	}
}

// TestMovedIsNew: what is moved to where a rule ends it has all the rule's days before it.
func TestMovedIsNew(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	f.put("old", "x")
	since := func(key string) time.Time {
		o, err := f.node.Stat(t.Context(), "box", key)
		if err != nil {
			t.Fatal(err)
		}
		return contentSince(o.Inode)
	}
	before := since("old")
	for _, move := range [][2]string{{"old", "older"}, {"older", "trash/old"}} {
		if err := f.node.RenameObject(t.Context(), "box", move[0], "box", move[1], replication.RenameFlags{}); err != nil {
			t.Fatal(err)
		}
		after := since(move[1])
		if !after.After(before) {
			t.Errorf("%s became %s: from %s, as before", move[0], move[1], after)
		}
		before = after
	}
}

// FuzzLifecycle: what is taken stays the same when it is read again, and what ends lies under the prefix that the worker walks.
func FuzzLifecycle(f *testing.F) {
	f.Add([]byte(lifecycleXML("<Status>Enabled</Status><Expiration><Days>1</Days></Expiration><Filter><Prefix>a</Prefix></Filter>")), "a/b")
	f.Add([]byte(lifecycleXML("<Status>Enabled</Status><Expiration><Date>2020-01-02T00:00:00Z</Date></Expiration><Filter><And><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter>")), "")
	f.Fuzz(func(t *testing.T, raw []byte, key string) {
		kept, err := checkLifecycle(raw)
		if err != nil {
			return
		}
		if again, err := checkLifecycle(kept); err != nil || string(again) != string(kept) {
			t.Fatalf("%s became %s: %v", kept, again, err)
		}
		l, err := parseLifecycle(kept)
		if err != nil {
			t.Fatal(err)
		}
		n := &object.Inode{Type: object.TypeRegular, Xattrs: map[string][]byte{attrTags: []byte(url.Values{"k": {"v"}}.Encode())}}
		prefix, some := l.under(func(r *lifecycleRule) bool { return r.Expiration != nil })
		if l.expired(key, n, time.Now()) && (!some || !strings.HasPrefix(key, prefix)) {
			t.Fatalf("%q ends, and is not under %q", key, prefix)
		}
	})
}
