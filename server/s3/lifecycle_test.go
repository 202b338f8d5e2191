package s3

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/lifecycle"
	"github.com/skshohagmiah/bucketdb/internal/lifecycle/expirer"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const day = 24 * time.Hour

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
	sim.Run(t, func(t *testing.T) {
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
		var ahead time.Duration
		var meanwhile []func() // one runs at each reading of the clock
		e := expirer.New(f.node, slog.New(slog.DiscardHandler))
		f.s.Metrics().MustRegister(e.Metrics()...)
		e.Now = func() time.Time {
			if len(meanwhile) > 0 {
				meanwhile[0]()
				meanwhile = meanwhile[1:]
			}
			return time.Now().Add(ahead)
		}
		round := func(days int, want ...string) {
			t.Helper()
			ahead = time.Duration(days) * day
			if err := e.Round(ctx); err != nil {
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
		meanwhile = []func(){func() { f.want(204, "DELETE", "/box?lifecycle", "") }}
		if err := e.Round(ctx); !object.IsKind(err, object.KindStale) || !slices.Contains(f.keys(), "log/1") {
			t.Errorf("rules that the bucket does not have any more: %v, %v", err, f.keys())
		}
		f.want(200, "PUT", "/box?lifecycle", string(b.Xattrs[attrLifecycle]))
		f.want(200, "PUT", "/box/other/untagged?tagging", "<Tagging><TagSet><Tag><Key>temp</Key><Value>yes</Value></Tag></TagSet></Tagging>")
		meanwhile = []func(){func() {}, func() { // the second reading of the clock follows the listing
			f.put("log/replaced", "log/replaced") // the same content: its entity tag alone would not tell
			f.want(204, "DELETE", "/box/other/untagged?tagging", "")
		}}
		if err := e.Round(ctx); err != nil {
			t.Fatal(err)
		}
		if keys := f.keys(); !slices.Equal(keys, []string{"keep", "log/replaced", "other/untagged"}) {
			t.Errorf("with an object that was replaced, and one that lost its tag: %v", keys)
		}

		// Run does it by itself, and at once after a start.
		e.Now = func() time.Time { return time.Now().Add(33 * day) }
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
	})
}

// TestLifecycleOfVersions: versions end that were replaced long enough ago, but for the newest of them, and then the delete marker that is left alone.
func TestLifecycleOfVersions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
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
		e := expirer.New(f.node, slog.New(slog.DiscardHandler))
		days := 0
		e.Now = func() time.Time { return time.Now().Add(time.Duration(days) * day) }
		round := func(after int, want ...string) {
			t.Helper()
			days = after
			if err := e.Round(t.Context()); err != nil {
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

		const noncurrent = "<NoncurrentVersionExpiration><NoncurrentDays>3</NoncurrentDays></NoncurrentVersionExpiration>"
		set(noncurrent)
		f.put("log/o", "4")
		f.drop("log/o", "")
		round(8)
		set(noncurrent + "<Expiration><ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker></Expiration>")
		f.put("log/o", "5")
		round(9, "log/o!="+*f.drop("log/o", "").VersionId+"*")
	})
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
		on + days + "<Filter><Prefix>tmp/</Prefix><Prefix/></Filter>":                                                            "Prefix is given twice",
		on + days + "<Filter><Prefix>tmp/</Prefix></Filter><Filter/>":                                                            "Filter is given twice",
		on + "<Filter/><Expiration><Days>30</Days><Days>1</Days></Expiration>":                                                   "Days is given twice",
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

// TestMovedIsNew: what is moved to where a rule ends it has all the rule's days before it.
func TestMovedIsNew(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.put("old", "x")
		since := func(key string) time.Time {
			o, err := f.node.Stat(t.Context(), "box", key)
			if err != nil {
				t.Fatal(err)
			}
			return lifecycle.ContentSince(o.Inode)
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
	})
}
