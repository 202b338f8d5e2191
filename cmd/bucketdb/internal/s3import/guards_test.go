package s3import

import (
	"net/http"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
)

func createdIn(year string) string {
	return "<CreationDate>" + year + "-01-01T00:00:00.000Z</CreationDate>"
}

func TestCopyOutlivesItsSource(t *testing.T) {
	node := testnode.New(t)

	t.Run("made again", func(t *testing.T) {
		f := newStore(t, node, "")
		f.put("a", "old")
		f.put("b", "only here")
		f.completes("2 versions")
		f.created, f.versions = createdIn("2020"), nil
		f.put("a", "new")
		f.fails("is the copy of one that was created at 2019", dryRun)
		f.fails("--trust-source")
		f.quirk = func(w http.ResponseWriter, r *http.Request, _ string) bool {
			return r.URL.Path == "/" && writeS3Error(w, 400, "InvalidRequest")
		}
		f.fails("listing the buckets")
		f.has("a", "old")
		f.has("b", "only here")
		f.quirk = nil
		f.completes("1 deleted", trusting)
		f.completes(nothingToDo)
		f.has("a", "new")
	})

	t.Run("without a date", func(t *testing.T) {
		f := newStore(t, node, "Enabled")
		f.quirk = func(w http.ResponseWriter, r *http.Request, _ string) bool {
			return r.URL.Path == "/" && writeS3Error(w, 403, "AccessDenied")
		}
		f.put("a", "1", "2")
		f.completes("2 versions")
		f.writeHere("0", "mine")
		f.versions = nil
		f.fails("lists nothing", dryRun)
		f.fails("lists nothing")
		f.has("a", "2 1")
		f.completes("2 deleted", trusting)
		f.completes(nothingToDo)
		f.has("0", "mine")
	})

	t.Run("only directories without a date", func(t *testing.T) {
		f := newStore(t, node, "")
		f.created = ""
		f.put("a/", "a")
		f.put("b/", "b")
		f.put("c/", "c")
		f.completes("3 versions")
		f.purge("c")
		f.put("b/", "b again")
		f.completes("1 deleted")
		f.purge("a")
		f.completes("1 deleted")
		f.put("c/", "c")
		f.completes("1 versions")

		f.versions = nil
		f.put("b/", "b")
		f.put("file", "new")
		f.fails("may have been made again")
		if got := f.Keys(f.bucket); got != "b/ c/" {
			t.Errorf("the bucket has %q", got)
		}
		f.completes("1 deleted", trusting)
		f.completes(nothingToDo)
	})

	for name, versioning := range map[string]string{"unversioned": "", "versioned": "Enabled"} {
		t.Run("made again without a date and "+name, func(t *testing.T) {
			f := newStore(t, node, versioning)
			f.created = ""
			f.put("a", "old")
			f.put("b", "deleted")
			f.put("d/", "dir")
			f.put("z", "last")
			f.completes("4 versions")
			f.purge("deleted")
			f.completes("1 deleted")
			f.put("more/a", "m")
			f.completes("1 versions", func(o *Options) { o.Prefix = "more/" })

			f.versions = nil
			f.put("a", "new")
			f.put("d/", "dir")
			f.put("new/a", "n")
			f.put("z", "last") // the same ID and ETag, at another time
			f.fails("--trust-source", dryRun)
			f.fails("--trust-source")
			// Neither these runs nor a date that is seen for the first time may vouch for the new bucket.
			f.fails("--trust-source", func(o *Options) { o.Prefix = "new/" })
			f.completes("1 objects copied", withoutHistory, func(o *Options) { o.Prefix = "new/" })
			f.created = createdIn("2020")
			f.fails("--trust-source")
			f.has("a", "old")
			f.has("more/a", "m")

			f.created = ""
			f.completes("", trusting)
			f.completes(nothingToDo)
			f.has("a", "new")
			f.has("more/a", "")
		})
	}
}

func TestAllRefusesABucketThatOthersCanRead(t *testing.T) {
	node := testnode.Guarded(t)
	node.Check(node.Client.AddUser(t.Context(), "tenant"))
	for name, c := range map[string]struct {
		owner   string
		public  bool
		refusal string
	}{"foreign": {"tenant", false, `foreign exists here and belongs to "tenant"`}, "public": {"", true, "public exists here and is public"}, "own": {}} {
		t.Run(name, func(t *testing.T) {
			f, nobody := newStore(t, node, ""), exportOf(t)
			f.put("k", "private")
			_, err := f.Client.CreateBucket(t.Context(), f.bucket, c.owner)
			if f.Check(err); c.public {
				f.Check(f.Client.SetPolicy(t.Context(), f.bucket, []byte(policyOf(f.statement("Allow", "*", "")))))
			}
			if c.refusal != "" {
				for _, dry := range []bool{true, false, false} {
					if complete, said := f.run(nobody, func(o *Options) { o.DryRun = dry }); complete || !strings.Contains(said, c.refusal) {
						t.Fatalf("dry run: %v, complete: %v:\n%s", dry, complete, said)
					}
				}
				f.has("k", "")
				f.completes("1 versions") // by its name
			}
			if complete, said := f.run(nobody); !complete {
				t.Fatal(said)
			}
			f.has("k", "private")
		})
	}
}
