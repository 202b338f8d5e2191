package server

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// history reads all pages of a bucket's history.
func (f *fixture) history(bucket string, o api.HistoryOptions) (all []api.HistoryEntry) {
	f.t.Helper()
	for {
		page, err := f.client.History(f.t.Context(), bucket, o)
		check(f.t, err)
		if all, o.Cursor = append(all, page.Entries...), page.Cursor; o.Cursor == "" {
			return all
		}
	}
}

func (f *fixture) snapshot(bucket string) *api.Snapshot {
	f.t.Helper()
	s, err := f.client.CreateSnapshot(f.t.Context(), bucket, fmt.Sprint("s", rand.Uint64()))
	check(f.t, err)
	return &s
}

// lockable makes a bucket with versions and object lock.
func (f *fixture) lockable(bucket string, l api.ObjectLock) {
	f.t.Helper()
	_, err := f.client.CreateBucket(f.t.Context(), bucket, "")
	check(f.t, err)
	_, err = f.client.SetVersioning(f.t.Context(), bucket, true)
	check(f.t, err)
	_, err = f.client.SetObjectLock(f.t.Context(), bucket, l)
	check(f.t, err)
}

// describeHistory returns a line for each entry but the directories, with all that a copy must keep.
func describeHistory(entries []api.HistoryEntry) (lines []string) {
	for _, e := range entries {
		switch n := e.Node.Inode; {
		case n.IsDir():
		case e.Marker:
			lines = append(lines, fmt.Sprintln(e.Key, e.ID, e.Noncurrent, "marker", n.Ctime))
		default:
			lines = append(lines, fmt.Sprintln(e.Key, cmp.Or(e.ID, api.NullVersion), e.Noncurrent, n.Type, n.Mode, n.Size, n.Btime, n.Mtime,
				n.LastModified(), n.ETag(), n.Meta, n.Xattrs, n.Target, e.Retention, e.LegalHold))
		}
	}
	return lines
}

func wantLines(t *testing.T, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s:\n%swant:\n%s", what, strings.Join(got, ""), strings.Join(want, ""))
	}
}

// listedVersions returns what the listing of a bucket's versions shows of its files, with their contents.
func (f *fixture) listedVersions(bucket string, contents bool) (lines []string) {
	f.t.Helper()
	page, err := f.node.Versions(f.t.Context(), bucket, replication.VersionOptions{})
	check(f.t, err)
	for _, v := range page.Versions {
		if v.Inode.IsDir() {
			continue
		}
		sum := sha256.New()
		if contents && !v.Marker {
			r, err := f.node.OpenVersion(f.t.Context(), bucket, v.Key, v.ID)
			check(f.t, err)
			check(f.t, r.WriteRange(f.t.Context(), sum, 0, r.Inode().Size))
			r.Close()
		}
		lines = append(lines, fmt.Sprintf("%s %s %t %t %x\n", v.Key, v.ID, v.Latest, v.Marker, sum.Sum(nil)[:4]))
	}
	return lines
}

// changeAtRandom tries one change of the bucket assets. Many are refused, which changes nothing.
func (f *fixture) changeAtRandom(r *rand.Rand, locks bool) {
	ctx, pick := f.t.Context(), func(of ...string) string { return of[r.IntN(len(of))] }
	newKey := func() string { return pick("", "a/", "b/", "a/b/") + pick("a", "a.b", "x") }
	key, id := newKey(), ""
	if page, err := f.node.Versions(ctx, "assets", replication.VersionOptions{}); err == nil && len(page.Versions) > 0 && r.IntN(4) > 0 {
		v := page.Versions[r.IntN(len(page.Versions))]
		key, id = v.Key, v.ID
	}
	body := strings.Repeat(fmt.Sprint(r.Uint32()), 1+r.IntN(2)*3000)
	switch r.IntN(13) {
	case 0, 1, 2:
		f.ask("PUT", "/objects/assets/"+newKey(), body)
	case 3:
		_, _ = f.node.DeleteMarked(ctx, "assets", key, replication.Conditions{})
	case 4:
		_ = f.client.DeleteVersion(ctx, "assets", key, id)
	case 5:
		f.ask("PATCH", "/objects/assets/"+key+"?append", body)
	case 6: // as a mount does when it opens a file that it may never write
		if o, err := f.node.Stat(ctx, "assets", "x"); err == nil {
			_ = f.node.Snap(ctx, o.Inode.ID, o.Inode.Home(), "x")
		}
	case 7:
		_ = f.client.RenameObject(ctx, "assets", key, api.Target{Key: api.Name(newKey())})
	case 8:
		_ = f.client.RenameObject(ctx, "assets", pick("a/", "b/"), api.Target{Key: api.Name(pick("a/", "b/", "c/"))})
	case 9:
		_ = f.client.LinkObject(ctx, "assets", key, api.Target{Key: api.Name(newKey())})
	case 10:
		_ = f.client.ChangeVersion(ctx, "assets", api.VersionChange{Key: api.Name(key), ID: id, Tags: new("n=" + body[:5])})
	case 11:
		_ = f.client.ChangeVersion(ctx, "assets", api.VersionChange{Key: api.Name(key), ID: id, LegalHold: new(r.IntN(2) == 0)})
	case 12:
		if locks {
			until := &api.Retention{Mode: "compliance", Until: time.Now().Add(time.Duration(r.IntN(100)) * time.Hour)}
			_ = f.client.ChangeVersion(ctx, "assets", api.VersionChange{Key: api.Name(key), ID: id, Retention: until})
		} else {
			_, _ = f.client.SetVersioning(ctx, "assets", r.IntN(3) > 0)
		}
	}
}

// copyEntry writes an entry of a snapshot of the bucket assets into another bucket.
func (f *fixture) copyEntry(from *api.Snapshot, e api.HistoryEntry, bucket string) {
	f.t.Helper()
	var content io.Reader
	if !e.Marker {
		body, err := f.client.SnapshotReader("assets", *from).AtVersion(e.ID).Open(f.t.Context(), string(e.Key), 0, -1)
		check(f.t, err)
		defer body.Close()
		content = body
	}
	_, err := f.client.PutVersion(f.t.Context(), bucket, api.NewVersion{Entry: e}, content)
	check(f.t, err)
}

func TestHistoryOfRandomChangesIsReadAndWrittenWhole(t *testing.T) {
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				f, r, locks := newFixture(t, Options{}), rand.New(rand.NewPCG(seed, 86)), seed%2 == 0
				f.want(201, "PUT", "/objects/assets/a/x", "from before the versions")
				_, err := f.client.SetVersioning(t.Context(), "assets", true)
				if check(t, err); locks {
					_, err = f.client.SetObjectLock(t.Context(), "assets", api.ObjectLock{})
					check(t, err)
				}
				var last *api.Snapshot
				followed := map[api.Name][]api.HistoryEntry{}
				for range 25 {
					for range r.IntN(6) {
						f.changeAtRandom(r, locks)
					}
					since := last
					last = f.snapshot("assets")
					for key, entries := range groupByKey(f.history("assets", api.HistoryOptions{Snapshot: last, Since: since, Limit: 1 + r.IntN(4)})) {
						if followed[key] = entries; entries[0].Gone {
							delete(followed, key)
						}
					}
					var merged []api.HistoryEntry
					for _, key := range slices.Sorted(maps.Keys(followed)) {
						merged = append(merged, followed[key]...)
					}
					wantLines(t, "the sum of the changes", describeHistory(merged), describeHistory(f.history("assets", api.HistoryOptions{})))
				}

				all := slices.DeleteFunc(f.history("assets", api.HistoryOptions{Snapshot: last}), func(e api.HistoryEntry) bool { return e.Node.IsDir() })
				var read []string
				for _, e := range all {
					read = append(read, fmt.Sprintf("%s %s %t %t e3b0c442\n", e.Key, e.ID, !e.Noncurrent, e.Marker))
				}
				wantLines(t, "the history", read, f.listedVersions("assets", false))

				f.lockable("copy", api.ObjectLock{Mode: "governance", Days: 1})
				for _, i := range r.Perm(len(all)) {
					f.copyEntry(last, all[i], "copy")
				}
				wantLines(t, "the copy's history", describeHistory(f.history("copy", api.HistoryOptions{})), describeHistory(all))
				wantLines(t, "the copy's versions", f.listedVersions("copy", true), f.listedVersions("assets", true))
				if found := checked(f); !found.OK {
					t.Errorf("the check finds %+v", found)
				}
			})
		})
	}
}

func groupByKey(entries []api.HistoryEntry) map[api.Name][]api.HistoryEntry {
	groups := map[api.Name][]api.HistoryEntry{}
	for _, e := range entries {
		groups[e.Key] = append(groups[e.Key], e)
	}
	return groups
}

func TestHistorySinceASnapshotHasOnlyWhatChanged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		f.lockable("vault", api.ObjectLock{})
		for i := range 40 {
			f.want(201, "PUT", fmt.Sprint("/objects/vault/d/", i%20), "x")
		}
		f.want(200, "PATCH", "/objects/vault/d/3?append", "saves a copy, which has no path hint")
		before := f.snapshot("vault")
		old := f.history("vault", api.HistoryOptions{Prefix: "d/3"})[1]
		check(t, f.client.ChangeVersion(t.Context(), "vault", api.VersionChange{Key: old.Key, ID: old.ID, LegalHold: new(true)}))
		var got []string
		for _, e := range f.history("vault", api.HistoryOptions{Snapshot: f.snapshot("vault"), Since: before}) {
			got = append(got, fmt.Sprintln(e.Key, e.LegalHold))
		}
		wantLines(t, "the changes", got, []string{" false\n", "d/3 false\n", "d/3 true\n", "d/3 false\n"})

		check(t, f.client.DeleteSnapshot(t.Context(), "vault", before.Name))
		if _, err := f.client.History(t.Context(), "vault", api.HistoryOptions{Snapshot: before}); !object.IsKind(err, object.KindStale) {
			t.Errorf("the history of a deleted snapshot: %v", err)
		}
	})
}

// versionAt returns a version of the key k with some content, which was created in a year.
func versionAt(year int, content string) api.NewVersion {
	at := time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC)
	return api.NewVersion{Entry: api.HistoryEntry{Key: "k", ID: api.VersionIDAt(at, false),
		Node: api.Inode{Inode: &object.Inode{Type: object.TypeRegular, Mode: 0o644, Size: int64(len(content)), Mtime: at.UnixNano()}}}}
}

// Between a listing and a deletion, a write may give the null version ID to another object.
func TestDeleteVersionOnConditions(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{}), t.Context()
		isMarker := api.Conditions{IfNoneMatch: []string{"*"}}
		for _, versioned := range []bool{false, true} {
			listed, err := f.client.Put(ctx, "assets", "k", strings.NewReader("listed"), api.PutOptions{})
			check(t, err)
			written, err := f.client.Put(ctx, "assets", "k", strings.NewReader("written"), api.PutOptions{})
			check(t, err)
			for _, cond := range []api.Conditions{{IfMatch: []string{listed.ETag}}, isMarker} {
				if err := f.client.DeleteVersionIf(ctx, "assets", "k", api.NullVersion, cond); !object.IsKind(err, object.KindPrecondition) {
					t.Errorf("with versions %t, deleting on the condition %+v: %v", versioned, cond, err)
				}
			}
			check(t, f.client.DeleteVersionIf(ctx, "assets", "k", api.NullVersion, api.Conditions{IfMatch: []string{written.ETag}}))
			for _, enabled := range []bool{true, false} {
				_, err = f.client.SetVersioning(ctx, "assets", enabled)
				check(t, err)
			}
		}
	})
}

func TestPutVersionNeitherReplacesNorUnlocks(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{}), t.Context()
		f.lockable("vault", api.ObjectLock{Mode: "compliance", Days: 1})
		locked := versionAt(1990, "one")
		locked.Entry.Retention = &api.Retention{Mode: "governance", Until: time.Now().Add(time.Hour).UTC()}
		first, err := f.client.PutVersion(ctx, "vault", locked, strings.NewReader("one"))
		check(t, err)
		if got := first.Node.ETag(); got != "f97c5d29941bfb1b2fdab0874906ab82" {
			t.Errorf("a file without an ETag got %s, and not its MD5", got)
		}
		with := func(v api.NewVersion, change func(*api.NewVersion)) api.NewVersion { change(&v); return v }
		replacing := func(v *api.NewVersion) { v.Replaces = first.Node.Version }
		for name, c := range map[string]struct {
			bucket string
			v      api.NewVersion
			want   object.Kind
		}{
			"the same ID":             {"vault", with(versionAt(1990, "two"), replacing), object.KindExists},
			"the same ID, noncurrent": {"vault", with(versionAt(1990, "two"), func(v *api.NewVersion) { v.Entry.Noncurrent = true }), object.KindExists},
			"its alias": {"vault", with(versionAt(1990, "two"), func(v *api.NewVersion) {
				v.Entry.ID, v.Entry.Noncurrent = strings.TrimSuffix(first.ID, "v")+"w", true
			}), object.KindExists},
			"an older one on top":   {"vault", with(versionAt(1980, "two"), replacing), object.KindPrecondition},
			"over an unknown file":  {"vault", versionAt(1995, "two"), object.KindPrecondition},
			"a foreign ID":          {"vault", with(versionAt(1995, "two"), func(v *api.NewVersion) { v.Entry.ID = "0b1c-4f" }), object.KindInvalid},
			"a bucket without them": {"assets", versionAt(1995, "two"), object.KindInvalid},
			"other content": {"vault", with(versionAt(1995, "two"), func(v *api.NewVersion) {
				v.Replaces, v.Entry.Node.SHA256 = first.Node.Version, first.Node.SHA256
			}), object.KindDigest},
		} {
			if _, err := f.client.PutVersion(ctx, c.bucket, c.v, strings.NewReader("two")); !object.IsKind(err, c.want) {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		}
		sooner := &api.Retention{Mode: "governance", Until: time.Now().Add(time.Minute)}
		if err := f.client.ChangeVersion(ctx, "vault", api.VersionChange{Key: "k", Retention: sooner}); !object.IsKind(err, object.KindPermission) {
			t.Errorf("shortening the retention: %v", err)
		}

		// A copy that follows its source adds a marker below the next version, and one above it.
		markerAt := func(year int) api.HistoryEntry {
			return api.HistoryEntry{Key: "k", Marker: true, ID: api.VersionIDAt(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC), true), Noncurrent: year == 1992}
		}
		_, err = f.client.PutVersion(ctx, "vault", api.NewVersion{Entry: markerAt(1992)}, nil)
		check(t, err)
		second, err := f.client.PutVersion(ctx, "vault", with(versionAt(1995, "two"), replacing), strings.NewReader("two"))
		check(t, err)
		_, err = f.client.PutVersion(ctx, "vault", api.NewVersion{Entry: markerAt(1996), Replaces: second.Node.Version}, nil)
		check(t, err)
		var got []string
		for _, e := range f.history("vault", api.HistoryOptions{Prefix: "k"}) {
			at := e.Node.LastModified()
			if e.Marker {
				at = e.Node.Ctime
			}
			got = append(got, fmt.Sprintln(time.Unix(0, at).UTC().Year(), e.Marker, e.Noncurrent, e.Retention != nil))
		}
		wantLines(t, "the key", got, []string{"1996 true false false\n", "1995 false true false\n", "1992 true true false\n", "1990 false true true\n"})
		if err := f.client.DeleteVersion(ctx, "vault", "k", first.ID); !object.IsKind(err, object.KindPermission) {
			t.Errorf("deleting the locked version: %v", err)
		}
		check(t, f.client.DeleteVersion(ctx, "vault", "k", markerAt(1996).ID))
		if back := f.history("vault", api.HistoryOptions{Prefix: "k"})[0]; back.ID != second.ID || back.Noncurrent {
			t.Errorf("without the marker, the key has %+v, want %s", back, second.ID)
		}
	})
}

func TestPutVersionKeepsHoles(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, r := newFixture(t, Options{}), rand.New(rand.NewPCG(1, 2))
		f.lockable("vault", api.ObjectLock{})
		for i, count := range []int{0, 1, 3, 2500} {
			v := versionAt(1990+i, "")
			v.Sparse, v.Entry.Noncurrent, v.Entry.Key = true, i%2 == 0, api.Name(fmt.Sprint("new/", i, "/k"))
			var file, data []byte
			for range count {
				file = append(file, make([]byte, r.IntN(100))...)
				piece := bytes.Repeat([]byte{byte(1 + r.IntN(255))}, 1+r.IntN(2*testChunk/count))
				v.Data = append(v.Data, api.ChangedRange{Offset: int64(len(file)), Length: int64(len(piece))})
				file, data = append(file, piece...), append(data, piece...)
			}
			file = append(file, make([]byte, 50)...)
			v.Entry.Node.Size, v.Entry.Node.SHA256 = int64(len(file)), bytes.Repeat([]byte{1}, 32)
			stored, err := f.client.PutVersion(t.Context(), "vault", v, bytes.NewReader(data))
			check(t, err)
			if stored.Node.SHA256 != nil {
				t.Errorf("%d ranges: the file has the unverified SHA-256 %x", count, stored.Node.SHA256)
			}
			got := f.want(200, "GET", fmt.Sprint("/objects/vault/", v.Entry.Key, "?version=", v.Entry.ID), "")
			if got.body != string(file) || stored.Node.Blocks != int64(len(data)) {
				t.Errorf("%d ranges: the content is equal: %t; it takes %d bytes, want %d", count, got.body == string(file), stored.Node.Blocks, len(data))
			}
		}
		if found := checked(f); !found.OK {
			t.Errorf("the check finds %+v", found)
		}
	})
}

func TestHistoryFollowsRolesAndPolicies(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, ctx := newFixture(t, Options{RequireAuth: true}), t.Context()
		_, err := f.client.SetVersioning(ctx, "assets", true)
		check(t, err)
		for _, key := range []string{"open", "secret", "open"} {
			_, err := f.client.Put(ctx, "assets", key, strings.NewReader(key), api.PutOptions{Xattrs: []api.Xattr{{Name: object.XattrTags, Value: []byte("a=b")}}})
			check(t, err)
		}
		snapshot, user, saver := f.snapshot("assets"), f.user("ann"), f.user("bob")
		f.rule(`{'Effect':'Deny','Principal':'*','Action':['s3:GetObject','s3:PutObject'],'Resource':'arn:aws:s3:::assets/secret'},
			{'Effect':'Deny','Principal':'*','Action':'s3:GetObjectVersion','Resource':'arn:aws:s3:::assets/*'}`)
		f.grant("ann", "assets", "write")
		ann := clientAt(t, f.addr, api.ClientOptions{Authorize: user.Authorize()})
		page, err := ann.History(ctx, "assets", api.HistoryOptions{Snapshot: snapshot})
		check(t, err)
		var got []string
		for _, e := range page.Entries {
			var xattrs map[string][]byte
			if e.Node.Inode != nil {
				xattrs = e.Node.Xattrs
			}
			got = append(got, fmt.Sprintf("%s %t %s\n", e.Key, e.Unreadable != "", xattrs))
		}
		wantLines(t, "a writer's view", got, []string{" false map[]\n", "open false map[trusted.bucketdb.tags:a=b]\n", "open true map[]\n", "secret true map[]\n"})
		if _, err := ann.SnapshotReader("assets", *snapshot).AtVersion(page.Entries[2].ID).Open(ctx, "open", 0, -1); !object.IsKind(err, object.KindPermission) {
			t.Errorf("reading a denied version: %v", err)
		}

		// A reader of all buckets can open the current files by inode, but no others.
		f.grant("bob", "*", "read")
		bob := clientAt(t, f.addr, api.ClientOptions{Authorize: saver.Authorize()})
		for _, c := range []struct {
			who    *api.Client
			in     *api.Snapshot
			hidden string
		}{{ann, nil, "open secret "}, {bob, snapshot, "open secret "}, {bob, nil, "open "}} {
			page, err := c.who.History(ctx, "assets", api.HistoryOptions{Snapshot: c.in})
			check(t, err)
			hidden := ""
			for _, e := range page.Entries {
				if e.Node.Inode == nil {
					hidden += string(e.Key) + " "
				}
			}
			if hidden != c.hidden {
				t.Errorf("in the snapshot %v, %q are hidden, want %q", c.in, hidden, c.hidden)
			}
		}

		put := func(key api.Name) error {
			v := versionAt(1990, "")
			v.Entry.Key, v.Entry.Noncurrent = key, true
			_, err := ann.PutVersion(ctx, "assets", v, nil)
			return err
		}
		if err := put("open"); !object.IsKind(err, object.KindPermission) {
			t.Errorf("a writer adds a version: %v", err)
		}
		f.grant("ann", "assets", "owner")
		if err := put("secret"); !object.IsKind(err, object.KindPermission) {
			t.Errorf("an owner adds a version to a denied key: %v", err)
		}
		check(t, put("open"))

		f.rule(`{'Effect':'Deny','Principal':'*','Action':'s3:ListBucketVersions','Resource':'arn:aws:s3:::assets'}`)
		if _, err := bob.History(ctx, "assets", api.HistoryOptions{}); !object.IsKind(err, object.KindPermission) {
			t.Errorf("listing versions against the policy: %v", err)
		}
	})
}

func TestPutVersionSharesWhatItsSuccessorHas(t *testing.T) {
	const block = 4096
	later := testrand.Bytes(1, 3<<20)
	scattered := bytes.Clone(later)
	for off := 0; off < len(scattered); off += 2 * block {
		scattered[off]++
	}
	for name, c := range map[string]struct {
		content []byte
		holes   []api.ChangedRange // the ranges of data, if it has holes
		charged int64
	}{
		"the same":       {content: later},
		"a prefix":       {content: later[:2<<20+5]},
		"longer":         {content: slices.Concat(later, []byte("more")), charged: 4},
		"nothing equal":  {content: testrand.Bytes(2, 2<<20), charged: 2 << 20},
		"scattered":      {content: scattered, charged: int64(len(later) / 2)},
		"with two holes": {content: slices.Concat(make([]byte, 100), later[100:9000], make([]byte, 7)), holes: []api.ChangedRange{{Offset: 100, Length: 8900}}},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				f, ctx := newFixture(t, Options{}), t.Context()
				f.lockable("vault", api.ObjectLock{})
				current, v := versionAt(2000, ""), versionAt(1990, "")
				current.Entry.Node.Size, current.Entry.Noncurrent = int64(len(later)), false
				_, err := f.client.PutVersion(ctx, "vault", current, bytes.NewReader(later))
				check(t, err)
				body, sum := c.content, sha256.Sum256(c.content)
				v.Entry.Noncurrent, v.Entry.Node.Size, v.Precedes = true, int64(len(body)), current.Entry.ID
				if v.Sparse, v.Data = c.holes != nil, c.holes; v.Sparse {
					body = body[c.holes[0].Offset:][:c.holes[0].Length]
				} else {
					v.Entry.Node.SHA256 = make([]byte, sha256.Size)
					if _, err := f.client.PutVersion(ctx, "vault", v, bytes.NewReader(body)); !object.IsKind(err, object.KindDigest) {
						t.Fatalf("with a wrong SHA-256: %v", err)
					}
					v.Entry.Node.SHA256 = sum[:]
				}
				stored, err := f.client.PutVersion(ctx, "vault", v, bytes.NewReader(body))
				check(t, err)
				if !bytes.Equal(stored.Node.SHA256, v.Entry.Node.SHA256) {
					t.Errorf("it has the SHA-256 %x", stored.Node.SHA256)
				}
				wantCharged := func(want int64) {
					t.Helper()
					got := f.want(200, "GET", fmt.Sprint("/objects/vault/", v.Entry.Key, "?version=", v.Entry.ID), "")
					b, err := f.client.Bucket(ctx, "vault")
					if check(t, err); got.body != string(c.content) || b.Usage.Bytes != want {
						t.Errorf("the content is equal: %t; the bucket has %d bytes, want %d", got.body == string(c.content), b.Usage.Bytes, want)
					}
				}
				wantCharged(int64(len(later)) + c.charged)
				check(t, f.client.DeleteVersionIf(ctx, "vault", string(v.Entry.Key), current.Entry.ID, api.Conditions{}))
				wantCharged(int64(len(body)))
				if found := checked(f); !found.OK {
					t.Errorf("the check finds %+v", found)
				}
			})
		})
	}
}

// A file has one version before it. Another counts in full, so the quota must judge it in full.
func TestPutVersionGetsNoQuotaForASuccessorThatIsTaken(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f, content := newFixture(t, Options{}), string(testrand.Bytes(1, 100<<10))
		f.lockable("vault", api.ObjectLock{})
		_, err := f.client.SetQuota(t.Context(), "vault", api.Quota{Bytes: 150 << 10})
		check(t, err)
		for year := 2000; year >= 1998; year-- {
			v := versionAt(year, content)
			v.Entry.Noncurrent, v.Precedes = year < 2000, versionAt(2000, "").Entry.ID
			_, err := f.client.PutVersion(t.Context(), "vault", v, strings.NewReader(content))
			if year > 1998 {
				check(t, err)
			} else if !object.IsKind(err, object.KindQuota) {
				t.Errorf("the second version before the same file: %v", err)
			}
		}
	})
}
