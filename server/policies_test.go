package server

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// rule gives the bucket assets a policy of these statements, written with ' for ".
func (f *fixture) rule(statements string) replication.Bucket {
	f.t.Helper()
	b, err := f.s.node.Bucket(f.t.Context(), "assets")
	if err == nil {
		err = f.s.node.SetXattr(f.t.Context(), b.Root, policy.Attribute, []byte(strings.ReplaceAll(`{"Statement":[`+statements+`]}`, "'", `"`)), false, false)
	}
	if err != nil {
		f.t.Fatal(err)
	}
	f.s.authority.Forget("assets")
	return b
}

// TestPolicyAtREST: REST lets in whom the bucket's policy lets in to read and list, and refuses whatever it denies.
func TestPolicyAtREST(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		for _, key := range []string{"pub/a", "fixed/a", "secret"} {
			f.want(201, "PUT", "/objects/assets/"+key, "hello", as(f.root))
		}
		b := f.rule(`
		{'Effect':'Allow','Principal':'*','Action':'s3:*','Resource':'arn:aws:s3:::assets/pub/*'},
		{'Effect':'Allow','Principal':'*','Action':'s3:ListBucket','Resource':'arn:aws:s3:::assets','Condition':{'StringLike':{'s3:prefix':'pub/*'}}},
		{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/hidden'},
		{'Effect':'Deny','Principal':'*','Action':['s3:PutObject','s3:DeleteObject'],'Resource':'arn:aws:s3:::assets/fixed/*'}`)
		for _, c := range []struct {
			status         int
			method, target string
		}{
			{200, "GET", "/objects/assets/pub/a"}, {200, "HEAD", "/objects/assets/pub/a"}, {200, "GET", "/buckets/assets/objects?prefix=pub/"},
			{401, "GET", "/objects/assets/secret"}, {401, "GET", "/objects/assets/pub/a?attributes"}, {401, "PUT", "/objects/assets/pub/b"}, {401, "DELETE", "/objects/assets/pub/a"},
			{401, "GET", "/buckets/assets/objects"}, {401, "GET", "/buckets/assets"}, {401, "GET", "/buckets"}, {401, "POST", "/objects/assets/pub/a?rename"},
		} {
			if a := f.ask(c.method, c.target, ""); a.status != c.status {
				t.Errorf("%s %s without credentials: %d %s, want %d", c.method, c.target, a.status, a.body, c.status)
			}
		}
		f.want(401, "GET", "/objects/assets/pub/a", "", "Authorization: Basic nonsense")
		f.want(403, "PUT", "/objects/assets/fixed/a", "x", as(f.root))
		f.want(403, "DELETE", "/objects/assets/fixed/a", "", as(f.root))
		f.want(403, "POST", "/objects/assets/fixed/a?rename", `{"key":"moved"}`, as(f.root))
		f.want(403, "POST", "/objects/assets/secret?copy", `{"key":"fixed/b"}`, as(f.root))
		f.want(403, "POST", "/objects/assets/secret?rename", `{"key":"hidden","exchange":true}`, as(f.root))
		f.want(403, "POST", "/objects/assets/fixed/a?rename", `{"key":"secret","exchange":true}`, as(f.root))
		f.want(200, "GET", "/objects/assets/fixed/a", "", as(f.root))

		// Who may write everywhere must not write himself a policy.
		eve := f.user("eve")
		f.want(204, "PUT", "/users/eve/grants", `{"bucket":"*","role":"write"}`, as(f.root), "Content-Type: application/json")
		target := "/fs/inodes/" + b.Root.String() + "/xattr?name=" + policy.Attribute
		f.want(403, "PUT", target, "{}", as(eve))
		f.want(403, "DELETE", target, "", as(eve))
		f.want(204, "DELETE", target, "", as(f.root))
	})
}

// TestListingTellsNoMoreThanNames: who may list a bucket, and not read an object, learns neither its metadata nor its type or digest.
func TestListingTellsNoMoreThanNames(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		for _, key := range []string{"hidden", "pub/a", "secret"} {
			f.want(201, "PUT", "/objects/assets/"+key, "hello", as(f.root), "Content-Type: text/x-told", api.HeaderMeta+"Colour: blue")
		}
		f.rule(`{'Effect':'Allow','Principal':'*','Action':'s3:ListBucket','Resource':'arn:aws:s3:::assets'},
		{'Effect':'Allow','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/pub/*'},
		{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/hidden'}`)
		for who, c := range map[string]struct {
			headers []string
			told    []string
		}{"nobody": {nil, []string{"pub/a"}}, "root": {[]string{as(f.root)}, []string{"pub/a", "secret"}}} {
			var list api.ObjectList
			if err := json.Unmarshal([]byte(f.want(200, "GET", "/buckets/assets/objects", "", c.headers...).body), &list); err != nil || len(list.Objects) != 3 {
				t.Fatalf("%+v, %v", list, err)
			}
			for _, o := range list.Objects {
				all := o.ContentType == "text/x-told" && o.Meta["colour"] == "blue" && len(o.SHA256) == 32
				none := o.ContentType == "" && o.Meta == nil && o.SHA256 == nil
				if told := slices.Contains(c.told, string(o.Key)); told && !all || !told && !none {
					t.Errorf("%s learns %+v", who, o)
				}
			}
		}
	})
}

// TestDirectoryKeepsItsRules: what a policy denies below a directory does not end when somebody renames that.
func TestDirectoryKeepsItsRules(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		f.want(201, "POST", "/buckets", `{"name":"other"}`, as(f.root))
		for _, key := range []string{"assets/a/hr/pay.csv", "assets/a/free", "assets/b/x", "other/c/x"} {
			f.want(201, "PUT", "/objects/"+key, "hello", as(f.root))
		}
		f.rule(`{'Effect':'Deny','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/a/hr/*'}`)
		for _, c := range [][2]string{{"assets/a/", `{"key":"x/"}`}, {"assets/a/", `{"bucket":"other","key":"x/"}`}, {"assets/b/", `{"key":"a/","exchange":true}`},
			{"other/c/", `{"bucket":"assets","key":"a/","exchange":true}`}} {
			if a := f.want(403, "POST", "/objects/"+c[0]+"?rename", c[1], as(f.root)); !strings.Contains(a.body, "one by one") {
				t.Error(a.body)
			}
		}
		f.want(204, "POST", "/objects/assets/a/free?rename", `{"key":"a/moved"}`, as(f.root))
		f.want(204, "POST", "/objects/other/c/?rename", `{"key":"d/"}`, as(f.root))

		// What is denied of all objects is denied of the directory, too.
		f.rule(`{'Effect':'Deny','Principal':'*','Action':'s3:*','Resource':['arn:aws:s3:::assets','arn:aws:s3:::assets/*'],'Condition':{'Bool':{'aws:SecureTransport':true}}}`)
		f.want(204, "POST", "/objects/assets/a/?rename", `{"key":"x/"}`, as(f.root))
	})
}

// TestTagsAreJudgedAsTags, also where they are read and written as the attribute that they are.
func TestTagsAreJudgedAsTags(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		for _, key := range []string{"free", "fixed"} {
			f.want(201, "PUT", "/objects/assets/"+key, "hello", as(f.root))
			f.want(204, "PUT", "/objects/assets/"+key+"?xattr=trusted.bucketdb.tags", "a=b", as(f.root))
			f.want(204, "PUT", "/objects/assets/"+key+"?xattr=user.x", "y", as(f.root))
		}
		f.rule(`{'Effect':'Deny','Principal':'*','Action':['s3:GetObjectTagging','s3:PutObjectTagging','s3:DeleteObjectTagging'],'Resource':'arn:aws:s3:::assets/fixed'}`)
		for _, method := range []string{"PUT", "GET", "DELETE"} {
			f.want(403, method, "/objects/assets/fixed?xattr=trusted.bucketdb.tags", "", as(f.root))
		}
		f.want(200, "GET", "/objects/assets/fixed?xattr=user.x", "", as(f.root))
		f.want(204, "PUT", "/objects/assets/fixed?xattr=user.x", "z", as(f.root))
		for key, told := range map[string]bool{"free": true, "fixed": false} {
			a := f.want(200, "GET", "/objects/assets/"+key+"?attributes", "", as(f.root))
			if strings.Contains(a.body, "trusted.bucketdb.tags") != told || !strings.Contains(a.body, "user.x") {
				t.Errorf("%s: %s", key, a.body)
			}
		}
	})
}

// TestLongKeysAreNotJudged: comparing one with a policy takes as long as the two lengths multiplied, and whoever comes may send one.
func TestLongKeysAreNotJudged(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		f.rule(`{'Effect':'Allow','Principal':'*','Action':'s3:GetObject','Resource':'arn:aws:s3:::assets/*'}`)
		keys := []string{strings.Repeat("k", object.MaxKey), strings.Repeat("k", object.MaxKey+1)}
		refused, err := f.s.authority.PermitEach(t.Context(), auth.Identity{}, auth.Read, policy.Request{Action: "s3:GetObject", Bucket: "assets"}, keys)
		if err != nil || refused[0] != nil || !object.IsKind(refused[1], object.KindNameTooLong) {
			t.Errorf("%v, %v", refused, err)
		}
	})
}

// TestNoWayAroundAPolicy: REST does not encrypt for S3's header, so that satisfies no condition; what is denied of a bucket's settings is
// denied here, too; and a copy has not the access list of its source.
func TestNoWayAroundAPolicy(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{RequireAuth: true})
		f.rule(`{'Effect':'Deny','Principal':'*','Action':'s3:PutObject','Resource':'arn:aws:s3:::assets/safe/*','Condition':{'StringNotEquals':{'s3:x-amz-server-side-encryption':'AES256'}}},
		{'Effect':'Deny','Principal':'*','Action':['s3:PutEncryptionConfiguration','s3:PutBucketVersioning'],'Resource':'arn:aws:s3:::assets'}`)
		f.want(403, "PUT", "/objects/assets/safe/a", "x", as(f.root), "X-Amz-Server-Side-Encryption: AES256")
		f.want(403, "PATCH", "/buckets/assets", `{"encryption":false}`, as(f.root))
		f.want(403, "PATCH", "/buckets/assets", `{"versioning":false}`, as(f.root))

		f.want(201, "PUT", "/objects/assets/a", "x", as(f.root))
		o, err := f.s.node.StatVersion(t.Context(), "assets", "a", "")
		if err == nil {
			err = f.s.node.SetXattr(t.Context(), o.Inode.ID, policy.ListAttribute, []byte("a list"), false, false)
		}
		if err != nil {
			t.Fatal(err)
		}
		f.want(201, "POST", "/objects/assets/a?copy", `{"key":"b"}`, as(f.root))
		if o, err = f.s.node.StatVersion(t.Context(), "assets", "b", ""); err != nil || o.Inode.Xattrs[policy.ListAttribute] != nil {
			t.Errorf("%+v, %v", o.Inode, err)
		}
	})
}
