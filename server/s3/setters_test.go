package s3

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func (f *fixture) succeed(method, target, body string, headers ...string) answered {
	f.t.Helper()
	a := f.ask(method, target, body, headers...)
	if a.status/100 != 2 {
		f.t.Errorf("%s %s %v: %d: %s", method, target, headers, a.status, a.body)
	}
	return a
}

func (f *fixture) noError(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) wantAnonymous(status int, target string) {
	f.t.Helper()
	req, err := http.NewRequest("GET", "http://"+f.addr+target, nil)
	f.noError(err)
	if a := f.send(req, nil); a.status != status {
		f.t.Errorf("an anonymous GET of %s: %d, want %d", target, a.status, status)
	}
}

// putPublic stores a public object, and returns its version ID.
func (f *fixture) putPublic(key string) string {
	return f.succeed("PUT", "/box/"+key, "old", "X-Amz-Acl: public-read").header.Get(headerVersion)
}

// openForWriting does what a mount does before it changes a file in the bucket's top directory.
func (f *fixture) openForWriting(key string) object.InodeID {
	b, err := f.node.Bucket(f.t.Context(), "box")
	f.noError(err)
	file, err := f.node.Lookup(f.t.Context(), b.Root, key)
	f.noError(err)
	f.noError(f.node.Snap(f.t.Context(), file.ID, b.Root, key))
	return file.ID
}

// checkSetters calls every setter on a public version, and reads each value back.
func (f *fixture) checkSetters(key, id string, locks bool) {
	at := "/box/" + key + "?"
	if id != "" {
		at += "versionId=" + id + "&"
	}
	lacks := func(what, piece string) {
		if a := f.want(200, "GET", at+what, ""); strings.Contains(a.body, piece) {
			f.t.Errorf("%s%s still has %s", at, what, piece)
		}
	}
	aclAndTags := func() {
		f.succeed("PUT", at+"acl", "", "X-Amz-Acl: private")
		lacks("acl", "AllUsers")
		f.wantAnonymous(403, at)
		f.succeed("PUT", at+"acl", "", "X-Amz-Grant-Read: id=guest")
		f.want(200, "GET", at+"acl", "", "<ID>guest</ID>")
		f.succeed("PUT", at+"acl", "", "X-Amz-Acl: public-read")
		f.wantAnonymous(200, at)
		f.succeed("PUT", at+"tagging", "<Tagging><TagSet><Tag><Key>k</Key><Value>set</Value></Tag></TagSet></Tagging>")
		f.want(200, "GET", at+"tagging", "", "<Value>set</Value>")
		f.succeed("DELETE", at+"tagging", "")
		lacks("tagging", "<Tag>")
	}
	aclAndTags()
	if !locks {
		return
	}
	for _, status := range []string{"<Status>ON</Status>", "<Status>OFF</Status>"} {
		f.succeed("PUT", at+"legal-hold", "<LegalHold>"+status+"</LegalHold>")
		f.want(200, "GET", at+"legal-hold", "", status)
	}
	day := time.Now().AddDate(0, 0, 3).Format(time.DateOnly)
	f.succeed("PUT", at+"retention", "<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>"+day+"T00:00:00Z</RetainUntilDate></Retention>")
	aclAndTags()
	f.want(200, "GET", at+"retention", "", "COMPLIANCE", day)
}

func TestSettersReadBackOnEveryKindOfVersion(t *testing.T) {
	for _, state := range []string{"locking", "suspended"} {
		t.Run(state, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				f, ctx := newFixture(t), t.Context()
				write := func(file object.InodeID) {
					_, _, err := f.node.Write(ctx, file, 0, strings.NewReader("x"), replication.WriteOptions{Size: 1})
					f.noError(err)
				}
				ids := map[string]string{"null-current": "null", "null-replaced": "null", "unnamed": ""}
				for key := range ids {
					f.putPublic(key)
				}
				f.checkSetters("unnamed", "", false)
				f.checkSetters("null-current", "null", false)
				f.versioned(types.BucketVersioningStatusEnabled)
				f.put("null-replaced", "new")
				for key, change := range map[string]func(key string){
					"current":  func(string) {},
					"replaced": func(key string) { f.put(key, "new") },
					"deleted":  func(key string) { f.succeed("DELETE", "/box/"+key, "") },
					"returned": func(key string) { f.succeed("DELETE", "/box/"+key+"?versionId="+*f.put(key, "new").VersionId, "") },
					"opened":   func(key string) { f.openForWriting(key) },
					"edited":   func(key string) { write(f.openForWriting(key)) },
					"linked": func(key string) {
						f.noError(f.node.LinkObject(ctx, "box", key, "box", "link"))
						f.put(key, "new")
					},
					"written-after-replacement": func(key string) {
						o, err := f.node.Stat(ctx, "box", key)
						f.noError(err)
						f.put(key, "new")
						write(o.Inode.ID)
					},
				} {
					ids[key] = f.putPublic(key)
					change(key)
				}
				for i := range 3 { // most of these have their inode in another partition than their name
					key := fmt.Sprintf("dir%d/moved", i)
					f.put(key, "first")
					f.putPublic("source")
					f.noError(f.node.RenameObject(ctx, "box", "source", "box", key, replication.RenameFlags{}))
					ids[key] = f.succeed("HEAD", "/box/"+key, "").header.Get(headerVersion)
					f.put(key, "new")
				}
				marker := f.succeed("DELETE", "/box/deleted", "").header.Get(headerVersion)
				if state == "locking" {
					f.noError(f.node.SetLocks(ctx, "box", replication.Retention{}))
				} else {
					f.versioned(types.BucketVersioningStatusSuspended)
				}
				for key, id := range ids {
					f.checkSetters(key, id, state == "locking")
				}
				f.wantAnonymous(403, "/box/replaced")
				f.want(405, "PUT", "/box/deleted?acl&versionId="+marker, "")
				f.want(405, "DELETE", "/box/deleted?tagging&versionId="+marker, "")
			})
		})
	}
}

func TestPrivateACLCoversTheUnlistedCopyOfAVersion(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.versioned(types.BucketVersioningStatusEnabled)
		for _, key := range []string{"current", "replaced"} {
			first := f.putPublic(key)
			f.openForWriting(key)
			listed := f.succeed("HEAD", "/box/"+key, "").header.Get(headerVersion)
			if key == "replaced" {
				f.put(key, "new")
			}
			f.succeed("PUT", "/box/"+key+"?acl&versionId="+listed, "", "X-Amz-Acl: private")
			f.wantAnonymous(403, "/box/"+key+"?versionId="+first)
		}
	})
}
