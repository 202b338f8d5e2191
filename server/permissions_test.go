package server

import (
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// permitted returns the actions that GET /permissions reports for a key, with those that need no bucket.
func (f *fixture) permitted(header, bucket, key string) []string {
	f.t.Helper()
	var report struct {
		Actions []string
		Buckets []struct{ Actions []string }
	}
	target := "/permissions?bucket=" + bucket
	if key != "" {
		target += "&key=" + url.QueryEscape(key)
	}
	check(f.t, json.Unmarshal([]byte(f.want(200, "GET", target, "", header).body), &report))
	for _, b := range report.Buckets {
		report.Actions = append(report.Actions, b.Actions...)
	}
	return report.Actions
}

// mirror makes the new bucket "copy" the read-only target of "assets", and waits for the first copy.
func (f *fixture) mirror() {
	ctx := f.t.Context()
	f.want(201, "POST", "/buckets", `{"name":"copy"}`, as(f.root))
	check(f.t, f.client.SetRemote(ctx, "here", api.NewRemote{Endpoints: []string{"http://" + f.addr}, AccessKey: f.root.AccessKey, SecretKey: f.root.SecretKey}))
	_, err := f.client.SetMirror(ctx, "assets", api.MirrorSettings{Remote: "here", RemoteBucket: "copy", EverySeconds: 3600})
	check(f.t, err)
	for deadline := time.Now().Add(2 * time.Minute); ; {
		m, err := f.client.Mirror(ctx, "copy")
		if err == nil && m.Snapshot != "" {
			return
		}
		if time.Now().After(deadline) || wait.Sleep(ctx, 20*time.Millisecond) != nil {
			f.t.Fatalf("the first copy does not end: %+v, %v", m, err)
		}
	}
}

// Each kind of caller tries each action in a bucket and in a mirror's target. Exactly those succeed
// that were reported.
func TestPermissionsPredictResponses(t *testing.T) {
	f := newFixture(t, Options{RequireAuth: true, Lifecycle: Lifecycle{Attribute: "trusted.bucketdb.lifecycle",
		Write: func([]api.LifecycleRule) ([]byte, error) { return []byte("rules"), nil }, Read: func([]byte) ([]api.LifecycleRule, error) { return nil, nil }}})
	roles := map[string]string{"reader": "read", "writer": "write", "mirror": "mirror", "owner": "owner", "denied": "owner"}
	keys := map[string]api.Credentials{"root": f.root, "nobody": f.user("nobody"), "auditor": f.user("auditor"), "admin": f.user("admin"), "invited": f.user("invited")}
	for name := range roles {
		keys[name] = f.user(name)
	}
	f.grant("auditor", "*", "read")
	f.grant("admin", "*", "owner")
	f.limit(`{"user":"reader","set":{"buckets":0}}`)
	f.limit(`{"user":"owner","set":{"public":false,"buckets":1}}`)
	keys["temporary"] = f.assume(keys["admin"], "")
	keys["narrow"] = f.assume(f.root, allowing(`"s3:GetObject","s3:PutObject"`, `"@assets/narrow/*","@copy/narrow/*"`))
	keys["elsewhere"] = f.assume(f.root, allowing(`"s3:*"`, `"@assets/other/*"`))
	for name := range keys {
		for _, key := range []string{"file", "moved", "deleted", "dir/file"} {
			f.want(201, "PUT", "/objects/assets/"+name+"/"+key, "x", as(f.root))
		}
	}
	f.mirror()

	for _, bucket := range []string{"copy", "assets"} {
		for name, role := range roles {
			f.grant(name, bucket, role)
		}
		fill := strings.NewReplacer("BUCKET", bucket, "'", `"`).Replace
		rules := fill(`{'Statement':[{'Effect':'Allow','Principal':{'AWS':'arn:aws:iam:::user/invited'},'Action':'s3:GetObject','Resource':'arn:aws:s3:::BUCKET/*'},
			{'Effect':'Deny','Principal':{'AWS':'arn:aws:iam:::user/denied'},'Action':['s3:DeleteObject','s3:PutBucketVersioning','s3:DeleteBucket'],
			'Resource':['arn:aws:s3:::BUCKET','arn:aws:s3:::BUCKET/*']}]}`)
		f.want(201, "POST", "/buckets/"+bucket+"/snapshots", `{"name":"s"}`, as(f.root))
		for name, key := range keys {
			for _, try := range []struct{ action, method, target, body string }{
				{"download", "GET", "/objects/BUCKET/NAME/file", ""},
				{"read", "GET", "/objects/BUCKET/NAME/file?attributes", ""},
				{"read", "POST", "/objects/BUCKET/NAME/file?share=60", ""},
				{"write", "PUT", "/objects/BUCKET/NAME/new", "x"},
				{"tag", "PUT", "/objects/BUCKET/NAME/file?xattr=trusted.bucketdb.tags", "a=b"},
				{"delete", "DELETE", "/objects/BUCKET/NAME/deleted", ""},
				{"move", "POST", "/objects/BUCKET/NAME/moved?rename", `{'key':'NAME/there'}`},
				{"move-folder", "POST", "/objects/BUCKET/NAME/dir/?rename", `{'key':'NAME/folder/'}`},
				{"list-versions", "GET", "/buckets/BUCKET/versions", ""},
				{"read-versions", "GET", "/objects/BUCKET/NAME/file?version=null", ""},
				{"list-snapshots", "GET", "/buckets/BUCKET/snapshots", ""},
				{"manage-snapshots", "POST", "/buckets/BUCKET/snapshots", `{'name':'NAME'}`},
				{"manage-snapshots", "PATCH", "/buckets/BUCKET/snapshots", `{'schedule':{'weekly':1}}`},
				{"restore-snapshots", "POST", "/buckets/BUCKET/snapshots/s/restore", `{'path':'NAME/file','no_undo':true}`},
				{"delete-versions", "DELETE", "/objects/BUCKET/NAME/file?version=null", ""},
				{"set-versioning", "PATCH", "/buckets/BUCKET", `{'versioning':true}`},
				{"set-lifecycle", "PATCH", "/buckets/BUCKET", `{'lifecycle':[{'days':9}]}`},
				{"set-storage", "PATCH", "/buckets/BUCKET", `{'storage':{'type':'replicated','copies':2}}`},
				{"set-compression", "PATCH", "/buckets/BUCKET", `{'compression':'zstd'}`},
				{"set-encryption", "PATCH", "/buckets/BUCKET", `{'encryption':true}`},
				{"set-quota", "PATCH", "/buckets/BUCKET", `{'quota':{}}`},
				{"set-policy", "PUT", "/buckets/BUCKET/policy", rules},
				{"publish", "PUT", "/buckets/BUCKET/policy", policyFor(`"*"`, bucket)},
				{"delete-bucket", "DELETE", "/buckets/BUCKET", ""},
				{"create-bucket", "POST", "/buckets", `{'name':'BUCKET-of-NAME'}`},
				{"create-key", "POST", "/users/nobody/keys", `{'access_key':'BUCKET-NAME','secret_key':'a-secret-key'}`},
			} {
				if try.action == "download" || try.action == "delete-bucket" { // the first, and the one after "publish"
					f.want(204, "PUT", "/buckets/"+bucket+"/policy", rules, as(f.root))
				}
				named := func(text string) string { return strings.ReplaceAll(fill(text), "NAME", name) }
				inFolder, onFile := f.permitted(as(key), bucket, name+"/"), f.permitted(as(key), bucket, name+"/file")
				if try.action == "set-encryption" { // which is reported only without a key
					inFolder = f.permitted(as(key), bucket, "")
					onFile = inFolder
				}
				a := f.ask(try.method, named(try.target), named(try.body), as(key))
				worked := a.status < 300 && !strings.Contains(a.body, `"error"`) || try.action == "delete-bucket" && a.status == 409 // it is not empty
				if slices.Contains(inFolder, try.action) != worked || slices.Contains(onFile, try.action) != worked {
					t.Errorf("%s in %s, %s: %d %.200s; reported for the folder: %t, for the file: %t", name, bucket, try.action, a.status, a.body,
						slices.Contains(inFolder, try.action), slices.Contains(onFile, try.action))
				}
			}
		}
	}
}

func TestPermissionsOfAFolderFollowThePoliciesBelowIt(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		writes := func(header string, want map[string]bool) {
			t.Helper()
			for key, allowed := range want {
				if got := slices.Contains(f.permitted(header, "assets", key), "write"); got != allowed {
					t.Errorf("writing %q is reported as %t", key, got)
				}
			}
		}
		writes(as(f.assume(f.root, allowing(`"s3:PutObject"`, `"@assets/in/*.jpg"`))),
			map[string]bool{"": true, "in/": true, "in/deep/": true, "out/": false, "in/a.jpg": true, "in/a.txt": false})
		const deny = `{"Statement":{"Effect":"Deny","Principal":"*","Action":"s3:PutObject",`
		f.want(204, "PUT", "/buckets/assets/policy", deny+`"Resource":["arn:aws:s3:::assets/locked/*","arn:aws:s3:::assets/*.exe"]}}`, as(f.root))
		writes(as(f.root), map[string]bool{"": true, "locked/": false, "locked/deep/": false, "lock/": true, "a.exe": false})
		f.want(204, "PUT", "/buckets/assets/policy", deny+`"NotResource":"arn:aws:s3:::assets/in/*"}}`, as(f.root))
		writes(as(f.root), map[string]bool{"": true, "in/": true, "out/": false})

		eve := as(f.user("eve"))
		if there, missing := f.want(200, "GET", "/permissions?bucket=assets", "", eve), f.want(200, "GET", "/permissions?bucket=nowhere", "", eve); there.body != missing.body {
			t.Errorf("a bucket that exists can be told from one that does not: %s, %s", there.body, missing.body)
		}
	})
}

func TestPermissionsReportABucketAsPublicOnlyWhileItAdmitsEveryone(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		reader := as(f.user("reader"))
		f.grant("reader", "assets", "read")
		f.mentions(f.want(200, "GET", "/permissions", "", as(f.root)), "assets", `!"public"`)
		f.want(204, "PUT", "/buckets/assets/policy", policyFor(`"*"`, "assets"), as(f.root))
		f.mentions(f.want(200, "GET", "/permissions", "", as(f.root)), `"public":true`)
		f.mentions(f.want(200, "GET", "/permissions", "", reader), "assets", `!"public"`)
		f.limit(`{"user":"*","set":{"public":false}}`)
		f.mentions(f.want(200, "GET", "/permissions", "", as(f.root)), "assets", `!"public"`)
	})
}
