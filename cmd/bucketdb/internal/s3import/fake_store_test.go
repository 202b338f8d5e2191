package s3import

import (
	"cmp"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/minioiam"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// fakeVersion is a version in a fakeStore. Its content is its name, and one whose name begins with "-" is a marker.
type fakeVersion struct {
	key, id, name string
	modified      time.Time
	tags          string // one NAME=VALUE
	header        map[string]string
	parts         int // of its upload, or 0
}

func (v *fakeVersion) isMarker() bool { return strings.HasPrefix(v.name, "-") }

// fakeStore is a MinIO with one bucket, whose listings have two versions a page. A test changes it between imports.
type fakeStore struct {
	testnode.Node
	bucket, url string
	created     string            // the bucket's CreationDate element, or ""
	versions    []*fakeVersion    // newest first
	settings    map[string]string // the documents, by their query
	clock       time.Time
	tick        time.Duration
	descending  bool // it lists keys in that order
	quirk       quirk

	mu       sync.Mutex
	requests map[string]int // for versions, by method and subresource
}

func versioningXML(status string) string {
	return "<VersioningConfiguration><Status>" + status + "</Status></VersioningConfiguration>"
}

// newStore returns a store whose bucket is named after the test, and has a state of versioning unless that is "".
func newStore(t *testing.T, node testnode.Node, versioning string) *fakeStore {
	node.T = t
	_, name, _ := strings.Cut(t.Name(), "/")
	f := &fakeStore{Node: node, bucket: strings.ReplaceAll(cmp.Or(name, "src"), "_", "-"), clock: time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC),
		created: createdIn("2019"), tick: time.Second, settings: map[string]string{"versioning": versioningXML(versioning)}, requests: map[string]int{}}
	srv := httptest.NewServer(f)
	t.Cleanup(srv.Close)
	f.url = srv.URL
	return f
}

func (f *fakeStore) withLocks() *fakeStore {
	f.settings["object-lock"] = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>"
	return f
}

// put adds versions, and returns the last.
func (f *fakeStore) put(key string, names ...string) (v *fakeVersion) {
	for _, name := range names {
		f.clock = f.clock.Add(f.tick)
		v = &fakeVersion{key: key, id: "id-" + name, name: name, modified: f.clock, header: map[string]string{}}
		if f.settings["versioning"] != versioningXML("Enabled") {
			v.id = api.NullVersion
			f.versions = slices.DeleteFunc(f.versions, func(old *fakeVersion) bool { return old.key == key && old.id == v.id })
		}
		f.versions = slices.Insert(f.versions, 0, v)
	}
	return v
}

func (f *fakeStore) purge(names ...string) {
	f.versions = slices.DeleteFunc(f.versions, func(v *fakeVersion) bool { return slices.Contains(names, v.name) })
}

func (f *fakeStore) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	w.Header().Set("Server", "MinIO")
	bucket, key, _ := strings.Cut(r.URL.Path[1:], "/")
	switch q := r.URL.Query(); {
	case f.quirk != nil && f.quirk(w, r, key):
	case bucket == "":
		fmt.Fprintf(w, "<ListAllMyBucketsResult><Buckets><Bucket><Name>%s</Name>%s</Bucket></Buckets></ListAllMyBucketsResult>", f.bucket, f.created)
	case bucket == "minio":
		fmt.Fprint(w, cmp.Or(f.settings["quota"], "{}"))
	case bucket != f.bucket:
		writeS3Error(w, 404, "NoSuchBucket")
	case key != "":
		f.serveVersion(w, r, key)
	case q.Has("prefix"):
		f.serveListing(w, q)
	default:
		for name := range q {
			if document := f.settings[name]; document != "" {
				fmt.Fprint(w, document)
				return
			}
		}
		writeS3Error(w, 404, "NoSuchConfiguration")
	}
}

func (f *fakeStore) serveListing(w io.Writer, q url.Values) {
	all := slices.DeleteFunc(slices.Clone(f.versions), func(v *fakeVersion) bool { return !strings.HasPrefix(v.key, q.Get("prefix")) })
	slices.SortStableFunc(all, func(a, b *fakeVersion) int {
		if f.descending {
			a, b = b, a
		}
		return cmp.Compare(a.key, b.key)
	})
	root, element := "ListVersionsResult", "Version"
	if !q.Has("versions") {
		root, element = "ListBucketResult", "Contents"
		all = slices.DeleteFunc(slices.CompactFunc(all, func(a, b *fakeVersion) bool { return a.key == b.key }), (*fakeVersion).isMarker)
	}
	fmt.Fprintf(w, "<%s><Name>%s</Name><EncodingType>url</EncodingType>", root, f.bucket)
	from, _ := strconv.Atoi(q.Get("version-id-marker"))
	if all = all[from:]; q.Has("versions") && len(all) > 2 {
		all = all[:2]
		fmt.Fprintf(w, truncatedPage+"<NextKeyMarker>k</NextKeyMarker><NextVersionIdMarker>%d</NextVersionIdMarker>", from+2)
	}
	for _, v := range all {
		kind := element
		if v.isMarker() {
			kind = "DeleteMarker"
		}
		fmt.Fprintf(w, "<%s><Key>%s</Key><VersionId>%s</VersionId><LastModified>%s</LastModified><ETag>%s</ETag><Size>%d</Size></%[1]s>",
			kind, url.QueryEscape(v.key), v.id, v.modified.Format(time.RFC3339Nano), v.etag(), len(v.content()))
	}
	fmt.Fprintf(w, "</%s>", root)
}

func (v *fakeVersion) etag() string {
	if v.parts > 0 {
		return fmt.Sprintf(`"%s-%d"`, strings.Trim(md5ETag(v.content()), `"`), v.parts)
	}
	return md5ETag(v.content())
}

func (v *fakeVersion) content() string {
	if v.isMarker() || strings.HasSuffix(v.key, "/") {
		return ""
	}
	return v.name
}

func (f *fakeStore) serveVersion(w http.ResponseWriter, r *http.Request, key string) {
	q := r.URL.Query()
	i := slices.IndexFunc(f.versions, func(v *fakeVersion) bool { return v.key == key && v.id == cmp.Or(q.Get("versionId"), v.id) })
	if i < 0 {
		writeS3Error(w, 404, "NoSuchVersion")
		return
	}
	v := f.versions[i]
	switch name, value, _ := strings.Cut(v.tags, "="); {
	case q.Has("tagging"):
		if f.requests["tags"]++; name != "" {
			fmt.Fprintf(w, "<Tagging><TagSet><Tag><Key>%s</Key><Value>%s</Value></Tag></TagSet></Tagging>", name, value)
		}
	case q.Has("retention") && v.header[headerUntil] != "":
		fmt.Fprintf(w, "<Retention><Mode>%s</Mode><RetainUntilDate>%s</RetainUntilDate></Retention>", v.header[headerMode], v.header[headerUntil])
	case q.Has("legal-hold") && v.header[headerHold] != "":
		fmt.Fprintf(w, "<LegalHold><Status>%s</Status></LegalHold>", v.header[headerHold])
	case q.Has("retention"), q.Has("legal-hold"):
		writeS3Error(w, 404, "NoSuchObjectLockConfiguration")
	case v.header[headerCustomerKey] != "":
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, "<Error><Code>InvalidRequest</Code><Message>It needs its key for Server Side Encryption.</Message></Error>")
	default:
		f.requests[r.Method]++
		for name, value := range v.header {
			w.Header().Set(name, value)
		}
		w.Header().Set("ETag", v.etag())
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(v.content()))
	}
}

const (
	headerMode        = "X-Amz-Object-Lock-Mode"
	headerUntil       = "X-Amz-Object-Lock-Retain-Until-Date"
	headerHold        = "X-Amz-Object-Lock-Legal-Hold"
	headerEncrypted   = "X-Amz-Server-Side-Encryption"
	headerCustomerKey = "X-Amz-Server-Side-Encryption-Customer-Algorithm"
)

// counted returns the requests for versions since its last call.
func (f *fakeStore) counted() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	defer clear(f.requests)
	var all []string
	for _, kind := range slices.Sorted(maps.Keys(f.requests)) {
		all = append(all, fmt.Sprint(f.requests[kind], " ", kind))
	}
	return strings.Join(all, ", ")
}

// run imports the bucket with history, or with an export the whole store.
func (f *fakeStore) run(export *minioiam.Export, changes ...func(*Options)) (complete bool, said string) {
	o := Options{Jobs: 4, PartSize: 5 << 30, History: true}
	for _, change := range changes {
		change(&o)
	}
	from, err := OpenSource(f.Context(), f.bucket, SourceOptions{Endpoint: f.url, AccessKey: "minioroot", SecretKey: "secret", Logger: slog.New(slog.DiscardHandler)})
	f.Check(err)
	var out strings.Builder
	p := cli.NewProgress(&out, "import", true)
	if export == nil {
		result, failed := Run(f.Context(), from, f.Client, f.bucket, o, p)
		err = cmp.Or(failed, result.Err())
		fmt.Fprintln(&out, result)
	} else {
		summary, failed := RunAll(f.Context(), from, f.Client, export, o, p)
		err = cmp.Or(failed, summary.Err())
		fmt.Fprintln(&out, summary.Users, summary.Buckets)
	}
	if err != nil {
		out.WriteString(cli.Format(err))
	}
	return err == nil, out.String()
}

func verifying(o *Options)      { o.Verify = true }
func trusting(o *Options)       { o.TrustSource = true }
func dryRun(o *Options)         { o.DryRun = true }
func withoutHistory(o *Options) { o.History = false }

func skipping(names ...string) func(*Options) { return func(o *Options) { o.Skip = names } }

// completes requires an import to be complete and to say something, and fails that it is not.
func (f *fakeStore) completes(says string, changes ...func(*Options)) {
	f.Helper()
	if complete, said := f.run(nil, changes...); !complete || !strings.Contains(said, says) {
		f.Fatalf("complete: %v, want it so and %q in:\n%s", complete, says, said)
	}
}

func (f *fakeStore) fails(says string, changes ...func(*Options)) {
	f.Helper()
	if complete, said := f.run(nil, changes...); complete || !strings.Contains(said, says) {
		f.Fatalf("complete: %v, want it not so and %q in:\n%s", complete, says, said)
	}
}

func (f *fakeStore) entries(key string) []api.HistoryEntry {
	page, err := f.Client.History(f.Context(), f.bucket, api.HistoryOptions{Prefix: key})
	f.Check(err)
	return slices.DeleteFunc(page.Entries, func(e api.HistoryEntry) bool { return string(e.Key) != key })
}

// has requires the contents of a key's versions here, newest first, with "-" for a marker.
func (f *fakeStore) has(key, want string) {
	f.Helper()
	var got []string
	for _, e := range f.entries(key) {
		content := []byte("-")
		if !e.Marker {
			r, err := f.Client.Get(f.Context(), f.bucket, key, api.GetOptions{Version: e.ID})
			f.Check(err)
			content, err = io.ReadAll(r)
			f.Check(cmp.Or(err, r.Close()))
		}
		got = append(got, string(content))
	}
	if strings.Join(got, " ") != want {
		f.Fatalf("%s has the versions %q, want %q", key, got, want)
	}
}

func (f *fakeStore) writeHere(key, content string) {
	f.Helper()
	_, err := f.Client.Put(f.Context(), f.bucket, key, strings.NewReader(content), api.PutOptions{})
	f.Check(err)
}

func (f *fakeStore) tagHere(key, tags string) {
	f.Helper()
	f.Check(f.Client.ChangeVersion(f.Context(), f.bucket, api.VersionChange{Key: api.Name(key), Tags: &tags}))
}

func (f *fakeStore) hasTags(key string, i int, want string) {
	f.Helper()
	if got := tagsOf(f.entries(key)[i].Node.Inode); got != want {
		f.Fatalf("version %d of %s has the tags %q, want %q", i, key, got, want)
	}
}
