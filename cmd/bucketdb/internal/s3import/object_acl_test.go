package s3import

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/internal/policy"
)

// aclXML gives its owner full control, and lets each reader, which is an ID or a URI, read.
func aclXML(owner string, readers ...string) string {
	const grant = "<Grant><Grantee><%s>%s</%[1]s></Grantee><Permission>%[3]s</Permission></Grant>"
	grants := fmt.Sprintf(grant, "ID", owner, "FULL_CONTROL")
	for _, reader := range readers {
		element := "ID"
		if strings.Contains(reader, "/") {
			element = "URI"
		}
		grants += fmt.Sprintf(grant, element, reader, "READ")
	}
	return "<AccessControlPolicy><Owner><ID>" + owner + "</ID></Owner><AccessControlList>" + grants + "</AccessControlList></AccessControlPolicy>"
}

// servesACLs makes the store another product, with ACLs by version ID. It denies access to one that is missing.
func (f *fakeStore) servesACLs(server string, acls map[string]string) {
	f.settings["acl"] = aclXML("owner")
	f.quirk = func(w http.ResponseWriter, r *http.Request, key string) bool {
		w.Header().Set("Server", server)
		if key == "" || !r.URL.Query().Has("acl") {
			return false
		}
		f.requests["acl"]++
		acl, readable := acls[r.URL.Query().Get("versionId")]
		if !readable {
			return writeS3Error(w, 403, "AccessDenied")
		}
		fmt.Fprint(w, acl)
		return true
	}
}

func TestObjectACLsAreNamed(t *testing.T) {
	node := testnode.New(t)
	const mayHaveACLs = "its objects may have ACLs"

	t.Run("amazon", func(t *testing.T) {
		f, acls := newStore(t, node, "Enabled"), map[string]string{"id-1": aclXML("owner"), "id-2": aclXML("uploader", "owner")}
		f.servesACLs("AmazonS3", acls)
		f.put("k", "1", "2")
		f.completes("2 versions")
		acls["id-1"] = aclXML("owner", policy.Everybody, "ana")
		f.fails(`missing: k (version id-1): its ACL, which grants READ to "` + policy.Everybody + `", READ to "ana" (skip it with --skip object_acl)`)
		acls["id-1"], acls["id-3"] = aclXML("owner"), aclXML("owner", policy.KnownUsers)
		f.put("k", "3")
		f.fails("(version id-3): its ACL, which", dryRun)
		f.fails("(version id-3): its ACL, which")
		if f.has("k", "3 2 1"); f.entries("k")[0].Node.Xattrs[policy.ListAttribute] != nil {
			t.Error("the copy has an ACL")
		}
		delete(acls, "id-3")
		f.fails("(version id-3): its ACL, if it has one")
		f.counted()
		f.completes(nothingToDo, skipping("object_acl"))
		f.completes(mayHaveACLs, withoutHistory)
		if got := f.counted(); strings.Contains(got, "acl") {
			t.Errorf("runs that leave ACLs out have sent %s", got)
		}
	})

	for name, c := range map[string]struct{ server, ownership string }{"from minio": {"MinIO", "ObjectWriter"}, "enforced": {"AmazonS3", policy.OwnerEnforced}} {
		t.Run(name, func(t *testing.T) {
			f := newStore(t, node, "Enabled")
			f.servesACLs(c.server, nil)
			f.settings["ownershipControls"] = "<OwnershipControls><Rule><ObjectOwnership>" + c.ownership + "</ObjectOwnership></Rule></OwnershipControls>"
			f.put("k", "1")
			for _, change := range []func(*Options){skipping("ownership"), verifying, withoutHistory} {
				complete, said := f.run(nil, change)
				if sent := f.counted(); !complete || strings.Contains(said, mayHaveACLs) || strings.Contains(sent, "acl") {
					t.Errorf("complete: %v, after %s:\n%s", complete, sent, said)
				}
			}
		})
	}
}
