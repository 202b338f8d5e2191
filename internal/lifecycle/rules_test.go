package lifecycle

import (
	"encoding/xml"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

func lifecycleXML(rule string) string {
	return "<LifecycleConfiguration><Rule>" + rule + "</Rule></LifecycleConfiguration>"
}

func rewrite(raw []byte) ([]byte, error) {
	l, err := Parse(raw)
	if err != nil {
		return nil, err
	}
	return xml.Marshal(l)
}

// TestDue: an end comes with the first midnight after its days.
func TestDue(t *testing.T) {
	t.Parallel()
	for since, want := range map[string]string{"2026-03-01T10:00:00Z": "2026-03-04T00:00:00Z", "2026-03-01T00:00:00Z": "2026-03-03T00:00:00Z", "2026-03-01T23:30:00-02:00": "2026-03-05T00:00:00Z"} {
		at, err := time.Parse(time.RFC3339, since)
		if err != nil {
			t.Fatal(err)
		}
		if got := Due(at, 2).Format(time.RFC3339); got != want {
			t.Errorf("%s: %s, want %s", since, got, want)
		}
	}
	// However many days there are, they are still to come.
	for _, days := range []string{"106752", "999999", "2147483647"} {
		far, err := Parse([]byte(lifecycleXML("<Status>Enabled</Status><Filter/><Expiration><Days>" + days + "</Days></Expiration>" +
			"<AbortIncompleteMultipartUpload><DaysAfterInitiation>" + days + "</DaysAfterInitiation></AbortIncompleteMultipartUpload>")))
		if err != nil {
			t.Fatal(err)
		}
		now := time.Now()
		if far.IsExpired("new", &object.Inode{Type: object.TypeRegular, Btime: now.UnixNano()}, now) || far.IsAbandoned("new", now, now) {
			t.Errorf("%s days are over at once", days)
		}
	}
	// The age of a file is not what it says of itself, neither when it is made nor when it is changed.
	l := Configuration{Rules: []Rule{{Status: Enabled, Filter: &Filter{}, Expiration: &Expiration{Days: new(int32(1))}}}}
	old := &object.Inode{Type: object.TypeRegular, Mtime: 1, Btime: time.Now().UnixNano()}
	if l.IsExpired("restored", old, time.Now()) || !l.IsExpired("restored", old, time.Now().Add(3*day)) {
		t.Error("a file that was made now with a modification time of long ago")
	}
	changed := &object.Inode{Type: object.TypeRegular, Mtime: 1, Btime: 1, Ctime: time.Now().UnixNano()}
	if l.IsExpired("overwritten", changed, time.Now()) {
		t.Error("a file that was overwritten now, and then given a modification time of long ago")
	}
}

// FuzzLifecycle: what is taken stays the same when it is read again, and what ends lies under the prefix that the worker walks.
func FuzzLifecycle(f *testing.F) {
	f.Add([]byte(lifecycleXML("<Status>Enabled</Status><Expiration><Days>1</Days></Expiration><Filter><Prefix>a</Prefix></Filter>")), "a/b")
	f.Add([]byte(lifecycleXML("<Status>Enabled</Status><Expiration><Date>2020-01-02T00:00:00Z</Date></Expiration><Filter><And><Tag><Key>k</Key><Value>v</Value></Tag></And></Filter>")), "")
	f.Fuzz(func(t *testing.T, raw []byte, key string) {
		kept, err := rewrite(raw)
		if err != nil {
			return
		}
		if again, err := rewrite(kept); err != nil || string(again) != string(kept) {
			t.Fatalf("%s became %s: %v", kept, again, err)
		}
		l, err := Parse(kept)
		if err != nil {
			t.Fatal(err)
		}
		n := &object.Inode{Type: object.TypeRegular, Xattrs: map[string][]byte{object.XattrTags: []byte(url.Values{"k": {"v"}}.Encode())}}
		prefix, some := l.PrefixOf(func(r *Rule) bool { return r.Expiration != nil })
		if l.IsExpired(key, n, time.Now()) && (!some || !strings.HasPrefix(key, prefix)) {
			t.Fatalf("%q ends, and is not under %q", key, prefix)
		}
	})
}
