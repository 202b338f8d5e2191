package s3import

import (
	"cmp"
	"net/http"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/minioiam"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (f *fakeStore) clientOf(user string) *api.Client {
	return f.As(api.Credentials{AccessKey: user, SecretKey: user + "-secret"}).Client
}

func (f *fakeStore) importsUsers(e *minioiam.Export, says string, changes ...func(*Options)) {
	f.Helper()
	if _, said := f.run(e, changes...); !strings.Contains(said, says) {
		f.Errorf("%q is not in:\n%s", says, said)
	}
}

func TestDroppedUserLosesAllThatTheImportGave(t *testing.T) {
	const ana, app = `"ana":{"secretKey":"ana-secret","status":"enabled"}`,
		`"app":{"parent":"ana","secretKey":"app-secret","status":"on","claims":{"sa-policy":"inherited-policy"}}`
	for name, c := range map[string]struct{ user, document, content string }{
		"removed":          {"ana", "users", ""},
		"disabled":         {"ana", "users", strings.Replace(ana, "enabled", "disabled", 1)},
		"disabled group":   {"ana", "groups", `"staff":{"status":"disabled","members":["ana"]}`},
		"parent removed":   {"app", "users", ""},
		"account removed":  {"app", "svcaccts", ""},
		"account disabled": {"app", "svcaccts", strings.Replace(app, `"on"`, `"off"`, 1)},
		"account expired":  {"app", "svcaccts", strings.Replace(app, `"on"`, `"on","expiration":"2020-01-01T00:00:00Z"`, 1)},
	} {
		t.Run(name, func(t *testing.T) {
			f, ctx := newStore(t, testnode.Guarded(t), ""), t.Context()
			documents := map[string]string{"users": ana, "svcaccts": app, "user_mappings": `"ana":{"policy":"readwrite"}`}
			f.run(exportWith(t, documents))
			documents[c.document] = c.content
			says := `warning: user "` + c.user + `": the export no longer admits it`
			f.importsUsers(exportWith(t, documents), says, dryRun)
			_, err := f.clientOf(c.user).CreateBucket(ctx, "before", "")
			f.Check(err)
			f.importsUsers(exportWith(t, documents), says)
			if _, err := f.clientOf(c.user).CreateBucket(ctx, "after", ""); err == nil {
				t.Error("it has created a bucket")
			}
			if _, err := f.clientOf(c.user).Put(ctx, "before", "k", strings.NewReader("x"), api.PutOptions{}); err == nil {
				t.Error("it has written to the bucket that it had created")
			}
		})
	}
}

func TestDroppedUserKeepsWhatAnAdministratorGranted(t *testing.T) {
	f, ctx := newStore(t, testnode.Guarded(t), ""), t.Context()
	f.run(exportOf(t, "ana", "readwrite", "ben", "readwrite", "cleo", "get"))
	_, err := f.Client.CreateBucket(ctx, "local", "")
	f.Check(cmp.Or(err, f.Client.Grant(ctx, "ana", api.Grant{Bucket: "local", Role: "write"}),
		f.Client.SetLimits(ctx, api.LimitsChange{User: "ben", Set: api.Limits{Buckets: new(int64(3))}}),
		f.Client.SetPolicy(ctx, "local", []byte(policyOf(`{"Effect":"Allow","Principal":{"AWS":"cleo"},"Action":"s3:GetObject","Resource":"arn:aws:s3:::local/*"}`))),
		f.Client.AddUser(ctx, "dora"), f.Client.ImportKey(ctx, "dora", api.Credentials{AccessKey: "dora", SecretKey: "dora-secret"})))
	f.importsUsers(exportOf(t), "but keeps its key for what was granted here: the role write in local")
	_, err = f.clientOf("ana").Put(ctx, "local", "k", strings.NewReader("x"), api.PutOptions{})
	f.Check(err)
	for user, want := range map[string]bool{"ana": false, "ben": true, "cleo": false, "dora": true} {
		if _, err := f.clientOf(user).CreateBucket(ctx, "of-"+user, ""); (err == nil) != want {
			t.Errorf("%s creates a bucket: %v", user, err)
		}
		if here := f.configuration().Users[user]; here.Grants["src"] != "" || len(here.Keys) != 1 {
			t.Errorf("%s has the roles %v and %d keys", user, here.Grants, len(here.Keys))
		}
	}
}

func TestUserWithoutARoleIsDroppedToo(t *testing.T) {
	for name, before := range map[string]func(*fakeStore){
		"failed run": func(f *fakeStore) {
			f.quirk = func(w http.ResponseWriter, r *http.Request, _ string) bool {
				return r.URL.Query().Has("prefix") && writeS3Error(w, 403, "AccessDenied")
			}
			f.run(exportOf(t, "ana", "readwrite"))
			f.quirk = nil
		},
		"policy detached": func(f *fakeStore) {
			f.run(exportOf(t, "ana", "readwrite"))
			f.run(exportOf(t, "ana", ""))
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStore(t, testnode.Guarded(t), "")
			before(f)
			f.importsUsers(exportOf(t), `"ana": the export no longer admits it`)
			if len(f.configuration().Users["ana"].Keys) > 0 {
				t.Error("it has kept its key")
			}
		})
	}
}

func TestUserThatIsEnabledAgainIsToldOfItsLimit(t *testing.T) {
	f, export := newStore(t, testnode.Guarded(t), ""), exportOf(t, "ana", "readwrite")
	f.run(export)
	f.run(exportOf(t))
	f.importsUsers(export, "--buckets N' allows: ana\n")
	_, err := f.clientOf("ana").Put(t.Context(), "src", "k", strings.NewReader("x"), api.PutOptions{})
	f.Check(err)
}
