package s3import

import (
	"encoding/csv"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const nothingToDo = "0 versions (0 B) copied, 0 updated, 0 deleted"

func TestHistoryFollowsTheSource(t *testing.T) {
	node := testnode.New(t)

	t.Run("order and times", func(t *testing.T) {
		f := newStore(t, node, "")
		first := f.put("a b+c", "null")
		f.settings["versioning"], f.tick = versioningXML("Enabled"), 0
		f.put("a b+c", "1", "-1", "2", "-2", "3")
		f.tick = -time.Hour // the source's clock was set back
		last := f.put("a b+c", "4")
		var ids strings.Builder
		w := csv.NewWriter(&ids)
		f.completes("6 versions have other IDs here", verifying, func(o *Options) { o.VersionMap = w })
		f.has("a b+c", "4 3 - 2 - 1 null")
		e := f.entries("a b+c")
		if w.Flush(); !strings.HasPrefix(ids.String(), "order-and-times,a b+c,id-4,"+e[0].ID+"\n") || strings.Count(ids.String(), "\n") != 6 {
			t.Errorf("the map of IDs is\n%s", &ids)
		}
		if !timeOf(&e[0]).Equal(last.modified) || timeOf(&e[2]).UnixMilli() != first.modified.UnixMilli() || e[6].ID != api.NullVersion {
			t.Errorf("the times or IDs are wrong: %+v", e)
		}
		f.counted()
		f.completes(nothingToDo + ", 7 already present")
		if got := f.counted(); got != "5 tags" {
			t.Errorf("a run without changes has sent %s", got)
		}
	})

	t.Run("undone and purged", func(t *testing.T) {
		f := newStore(t, node, "Enabled")
		f.put("undone", "good", "mistake")
		f.put("undeleted", "back", "-oops")
		f.put("purged", "p1", "p2", "-p")
		f.put("z", "last")
		f.completes("8 versions")
		f.purge("mistake", "-oops", "p1", "p2", "-p", "last")
		f.completes("would be copied, 0 updated, 6 deleted", dryRun)
		f.has("undone", "mistake good")
		f.completes("6 deleted, 2 already present", verifying)
		for key, want := range map[string]string{"undone": "good", "undeleted": "back", "purged": "", "z": ""} {
			f.has(key, want)
		}
	})

	t.Run("directories", func(t *testing.T) {
		f := newStore(t, node, "")
		d := f.put("d/", "d")
		f.put("d/file", "file")
		f.put("empty/", "e")
		f.completes("3 versions")
		f.Put(f.bucket, "mine/")
		d.tags = "k=v"
		f.completes("1 updated")
		f.hasTags("d/", 0, "k=v")
		f.purge("d", "e")
		f.completes("2 deleted")
		f.completes(nothingToDo)
		if got := f.Keys(f.bucket); got != "d/file mine/" {
			t.Errorf("the bucket has %q", got)
		}
	})

	t.Run("a listing that skips", func(t *testing.T) {
		f := newStore(t, node, "Enabled")
		f.put("a", "a1", "a2")
		f.put("b", "b1")
		f.completes("3 versions")
		f.quirk = func(w http.ResponseWriter, r *http.Request, _ string) bool {
			skips := r.URL.Query().Has("versions") && r.URL.Query().Get("prefix") == ""
			if skips {
				fmt.Fprint(w, "<ListVersionsResult/>")
			}
			return skips
		}
		f.completes(nothingToDo, trusting)
		f.has("a", "a2 a1")
	})

	t.Run("another source", func(t *testing.T) {
		f, other := newStore(t, node, "Enabled"), newStore(t, node, "Enabled")
		f.put("a", "a1", "-a")
		other.put("b", "b1")
		f.completes("2 versions")
		other.completes("1 versions (2 B) copied, 0 updated, 0 deleted")
		f.has("a", "- a1")
		other.versions = f.versions // as if the first had moved to this address
		other.completes("0 versions (0 B) copied, 0 updated, 1 deleted, 2 already present")
	})

	t.Run("after no history", func(t *testing.T) {
		f := newStore(t, node, "")
		f.put("unversioned", "same")
		f.settings["versioning"] = versioningXML("Enabled")
		f.put("versioned", "1", "2")
		old := f.put("old", "from 0.4.0")
		old.tags = "k=v"
		f.completes("noncurrent versions and delete markers are copied only with --history", withoutHistory)
		_, err := f.Client.Put(t.Context(), f.bucket, "old", strings.NewReader(old.name), api.PutOptions{Mtime: old.modified,
			ETag: strings.Trim(md5ETag(old.name), `"`), Xattrs: []api.Xattr{{Name: object.XattrTags, Value: []byte(old.tags)}}})
		f.Check(err)
		f.completes("3 versions (12 B) copied, 0 updated, 2 deleted, 1 already present", verifying)
		f.has("versioned", "2 1")
		f.has("old", "from 0.4.0")
		f.completes(nothingToDo)
	})

	t.Run("customer keys", func(t *testing.T) {
		f := newStore(t, node, "Enabled")
		f.put("k", "plain")
		f.put("k", "sealed").header[headerCustomerKey] = "AES256"
		const named = "missing: k (version id-sealed): it is encrypted with a customer's key (SSE-C)"
		f.fails(named, dryRun)
		f.fails(named)
		f.has("k", "- plain") // an older version must not pass for the current one
		f.put("k", "later")
		f.fails(named)
		f.purge("sealed")
		f.completes(nothingToDo, verifying)
		f.has("k", "later plain")
	})

	t.Run("no encryption key", func(t *testing.T) {
		f := newStore(t, node, "")
		f.put("k", "secret").header[headerEncrypted] = "AES256"
		f.fails("--skip encryption", dryRun)
		f.fails("--skip encryption")
		f.has("k", "")
		f.completes("1 versions", func(o *Options) { o.Skip = []string{"encryption"} })
		f.fails("--skip encryption")
		f.has("k", "secret")
	})

	t.Run("verification", func(t *testing.T) {
		f := newStore(t, node, "Enabled")
		v := f.put("k", "right")
		noMD5 := func(o *Options) { o.NoMD5 = true }
		f.quirk = func(w http.ResponseWriter, r *http.Request, key string) bool {
			lies := key == "k" && !r.URL.Query().Has("tagging")
			if lies {
				fmt.Fprint(w, "wrong")
			}
			return lies
		}
		f.fails("MD5 of the received data differs")
		f.has("k", "")
		f.completes("1 versions", noMD5)
		f.quirk = nil
		f.completes(nothingToDo)
		f.fails("the content of its copy differs", verifying)
		f.Check(f.Client.DeleteVersion(t.Context(), f.bucket, "k", f.entries("k")[0].ID))
		f.completes("1 verified", verifying)
		v.header["X-Amz-Meta-Who"] = "ana"
		f.fails("the metadata of its copy differs", verifying)
	})
}

// A source that changes at random, also its versioning, is matched after every run.
func TestHistoryMatchesARandomSource(t *testing.T) {
	const seed = 15162589906892031495
	node := testnode.New(t)
	for n := range 4 {
		t.Run(fmt.Sprint("random-", n), func(t *testing.T) {
			f, r, keys := newStore(t, node, ""), rand.New(rand.NewPCG(seed, uint64(n))), []string{"a", "a/b", "c"}
			f.descending = n%2 == 1
			for step := range 60 {
				key, name := keys[r.IntN(len(keys))], fmt.Sprint(step)
				f.tick = time.Duration(r.IntN(2)) * time.Millisecond
				switch choice := r.IntN(10); {
				case choice == 0 && f.settings["versioning"] == versioningXML("Enabled"):
					f.settings["versioning"] = versioningXML("Suspended")
				case choice <= 1:
					f.settings["versioning"] = versioningXML("Enabled")
				case choice <= 3 && len(f.versions) > 0:
					f.purge(f.versions[r.IntN(len(f.versions))].name)
				case choice <= 5 && f.settings["versioning"] != versioningXML(""):
					f.put(key, "-"+name)
				default:
					f.put(key, name)
				}
				if r.IntN(4) > 0 {
					continue
				}
				f.completes("", verifying, func(o *Options) { o.TrustSource = len(f.versions) == 0 })
				for _, key := range keys {
					var want []string
					for _, v := range f.versions {
						if v.key == key && v.isMarker() {
							want = append(want, "-")
						} else if v.key == key {
							want = append(want, v.name)
						}
					}
					f.has(key, strings.Join(want, " "))
				}
			}
		})
	}
}

// Nothing but their place tells the copies of such markers apart.
func TestMarkersOfOneMillisecondKeepTheirOrder(t *testing.T) {
	node := testnode.New(t)
	for name, copied := range map[string]int{"all-were-copied": 3, "only-the-purged-one-was": 1} {
		t.Run(name, func(t *testing.T) {
			f, names := newStore(t, node, "Enabled"), []string{"-first", "between", "-second"}
			f.put("key", "oldest")
			f.tick = 0
			f.put("key", names[:copied]...)
			f.completes("", verifying)
			f.put("key", names[copied:]...)
			f.purge("-first")
			f.completes("1 deleted", verifying)
			f.has("key", "- between oldest")
		})
	}
}

func TestHistoryKeepsWhatWasWrittenHere(t *testing.T) {
	node := testnode.New(t)
	const skipped = "skipped because the key was written or deleted here"

	t.Run("unversioned", func(t *testing.T) {
		f := newStore(t, node, "")
		f.put("both", "1")
		f.put("deleted", "d")
		f.put("renamed", "r")
		f.completes("3 versions")
		f.writeHere("both", "mine")
		f.writeHere("deleted", "mine")
		f.writeHere("new", "mine")
		f.Check(f.Client.RenameObject(t.Context(), f.bucket, "renamed", api.Target{Key: "moved"}))
		f.clock = time.Now().Add(time.Hour)
		f.put("both", "newer")
		f.purge("d", "r")
		f.fails("missing: both: " + skipped)
		for key, want := range map[string]string{"both": "mine", "deleted": "mine", "new": "mine", "moved": "r"} {
			f.has(key, want)
		}
	})

	t.Run("versioned", func(t *testing.T) {
		f := newStore(t, node, "Enabled")
		f.put("written", "w1")
		f.put("deleted", "d1")
		f.put("restored", "r1", "r2")
		f.completes("4 versions")
		f.writeHere("written", "mine")
		f.Check(f.Client.Delete(t.Context(), f.bucket, "deleted", api.Conditions{}))
		_, err := f.Client.Restore(t.Context(), f.bucket, "restored", f.entries("restored")[1].ID)
		f.Check(err)
		f.put("written", "w2")
		f.completes("warning: written: it was written or deleted here", verifying)
		f.has("written", "mine w2 w1")
		f.has("deleted", "- d1")
		f.has("restored", "r1 r2 r1")
		f.clock = time.Now().Add(time.Hour)
		f.put("deleted", "d2")
		f.put("written", "-w")
		f.fails("missing: deleted (version id-d2): " + skipped)
		f.has("written", "mine w2 w1")
		f.versions = nil
		f.completes("5 deleted", trusting)
		f.has("written", "mine")
		f.has("deleted", "-")
		f.has("restored", "r1")
	})

	for name, change := range map[string]func(*fakeStore, object.InodeID) error{
		"mode": func(f *fakeStore, id object.InodeID) error {
			_, err := f.Client.SetAttr(f.Context(), id, api.SetAttr{Mode: new(uint32(0o600))})
			return err
		},
		"owner": func(f *fakeStore, id object.InodeID) error {
			_, err := f.Client.SetAttr(f.Context(), id, api.SetAttr{UID: new(uint32(7))})
			return err
		},
		"xattr": func(f *fakeStore, id object.InodeID) error {
			return f.Client.SetXattr(f.Context(), id, "user.note", []byte("mine"), false, false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStore(t, node, "")
			stated := map[string]string{"X-Amz-Meta-Mode": "640", "X-Amz-Meta-Uid": "5"}
			f.put("early", "e").header = stated
			f.put("untouched-early", "ue").header = stated
			f.completes("2 objects", withoutHistory)
			f.put("replaced", "1")
			f.put("deleted", "d")
			f.put("stated", "s").header = stated
			f.put("dir/", "dir")
			f.put("untouched", "u").header = stated
			f.put("untouched-dir/", "ud").header = stated
			f.completes("6 versions")
			for _, key := range []string{"early", "replaced", "deleted", "stated", "dir/"} {
				f.Check(change(f, f.entries(key)[0].Node.ID))
			}
			f.completes(nothingToDo)
			f.put("replaced", "2")
			f.purge("e", "ue", "d", "s", "dir", "u", "ud")
			f.fails("missing: replaced: " + skipped)
			f.fails("stays because its mode, owner or extended attributes were changed here")
			if f.has("replaced", "1"); f.Keys(f.bucket) != "deleted dir/ early replaced stated" {
				t.Errorf("the bucket has %q", f.Keys(f.bucket))
			}
		})
	}

	t.Run("tags", func(t *testing.T) {
		f := newStore(t, node, "Enabled")
		old := f.put("k", "old")
		current := f.put("k", "current")
		old.header[headerHold] = "ON"
		f.withLocks().completes("2 versions")
		for _, tags := range []string{"state=1", "state=2", ""} {
			old.tags = tags
			f.completes("1 updated")
			f.hasTags("k", 1, tags)
		}
		f.tagHere("k", "mine=yes")
		f.completes(nothingToDo)
		current.tags = "theirs=yes"
		f.fails(tagsConflictReason)
		f.purge("current")
		f.fails("stays because its tags were changed here")
		f.hasTags("k", 0, "mine=yes")
	})
}

func TestHistoryNeverWeakensALock(t *testing.T) {
	f := newStore(t, testnode.New(t), "Enabled").withLocks()
	v := f.put("k", "record")
	f.completes("1 versions")
	for _, step := range []struct{ mode, year, hold, want, says string }{
		{"GOVERNANCE", "2100", "", "governance 2100 false", "1 updated"},
		{"GOVERNANCE", "2200", "ON", "governance 2200 true", "1 updated"},
		{"GOVERNANCE", "2100", "OFF", "governance 2200 true", "its lock is stronger here"},
		{"COMPLIANCE", "2100", "", "compliance 2200 true", "1 updated"},
		{"GOVERNANCE", "2250", "", "compliance 2250 true", "1 updated"},
		{"GOVERNANCE", "2001", "", "compliance 2250 true", nothingToDo},
	} {
		v.header = map[string]string{headerMode: step.mode, headerUntil: step.year + "-01-01T00:00:00Z", headerHold: step.hold}
		f.completes(step.says)
		if e := f.entries("k")[0]; fmt.Sprint(e.Retention.Mode, " ", e.Retention.Until.Year(), " ", e.LegalHold) != step.want {
			t.Fatalf("after %+v it has %+v, and a hold: %v", step, e.Retention, e.LegalHold)
		}
	}
	f.purge("record")
	f.fails("the current file here is not the source's, but stays because it is locked", trusting)
	f.put("k", "next")
	f.completes("is not at the source, but stays because it is locked")
	f.has("k", "next record")
}

func TestImportWithoutHistoryFollowsAndWarns(t *testing.T) {
	root := testnode.Guarded(t)
	f := newStore(t, root, "Enabled").withLocks()
	_, err := root.Client.CreateBucket(t.Context(), f.bucket, "")
	f.Check(err)
	f.Check(root.Client.AddUser(t.Context(), "writer"))
	f.Check(root.Client.Grant(t.Context(), "writer", api.Grant{Bucket: api.Name(f.bucket), Role: "write"}))
	key, err := root.Client.AddKey(t.Context(), "writer", "")
	f.Check(err)
	f.Node = root.As(key)

	good := f.put("k", "good")
	good.header[headerEncrypted] = "AES256"
	f.put("k", "mistake")
	f.fails("needs the owner role")
	f.completes("1 objects would be copied", withoutHistory, dryRun)
	f.has("k", "")
	f.completes("these settings are copied only with --history: object_lock\n", withoutHistory)
	f.purge("mistake")
	for range 2 {
		f.completes("noncurrent versions and delete markers are copied only with --history", withoutHistory, skipping("encryption"))
	}
	f.has("k", "good")
	good.tags = "state=keep"
	f.completes("1 objects copied", withoutHistory, skipping("encryption"))
	f.hasTags("k", 0, "state=keep")
	good.header[headerHold] = "ON"
	f.fails("missing: k: its legal hold, which only --history copies", withoutHistory)

	f.Check(root.Client.Grant(t.Context(), "writer", api.Grant{Bucket: api.Name(f.bucket), Role: "owner"}))
	f.put("d/", "dir").tags = "of=dir"
	f.settings["tagging"] = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"
	f.fails("tags: only an administrator can import it", func(o *Options) { o.Skip = []string{"encryption"} })
	f.completes(nothingToDo, verifying, func(o *Options) { o.Skip = []string{"encryption", "tags"} })
	if f.hasTags("d/", 0, "of=dir"); !f.entries("k")[0].LegalHold {
		t.Error("the owner's import has set no legal hold")
	}
}
