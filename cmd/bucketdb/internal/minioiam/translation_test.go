package minioiam

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/policy"
)

// exported is when mc wrote testdata/iam-info.zip, from MinIO RELEASE.2025-01-20.
func exported() time.Time { return time.Date(2027, 1, 8, 0, 0, 0, 0, time.UTC) }

func names(t *Translation) (all []string) {
	for _, u := range t.Users {
		all = append(all, u.Name)
	}
	return all
}

// allows reports whether an access admits a request, as a node would.
func allows(t testing.TB, a Access, bucket, user, name, key string) bool {
	decision := policy.Silent
	if len(a.Statements) > 0 {
		list, _ := json.Marshal(a.Statements)
		p, err := policy.Parse(fmt.Appendf(nil, `{"Statement":%s}`, list), bucket)
		if err != nil {
			t.Fatalf("%s: %v", list, err)
		}
		decision = p.Decide(&policy.Request{Action: "s3:" + name, Bucket: bucket, Key: key, User: user})
	}
	needs := ownerRole
	if i := slices.IndexFunc(actions(), func(a action) bool { return a.name == name }); i >= 0 {
		needs = actions()[i].role
	}
	return decision == policy.Allowed || decision != policy.Denied && slices.Index([]string{"", "read", "write", "owner"}, a.Roles[user]) >= int(needs)
}

func TestRealExportIsTranslated(t *testing.T) {
	raw, err := os.ReadFile("testdata/iam-info.zip")
	if err != nil {
		t.Fatal(err)
	}
	e, err := Read(bytes.NewReader(raw), int64(len(raw)))
	if err != nil {
		t.Fatal(err)
	}
	tr := e.Translate("minioroot", exported())
	var users, findings []string
	for _, u := range tr.Users {
		users = append(users, u.Name+map[bool]string{true: "+create"}[u.CreatesBuckets]+map[bool]string{true: "+admin"}[u.Administers])
	}
	for _, f := range tr.Findings {
		findings = append(findings, fmt.Sprint(f.Subject, " ", f.Harmless))
	}
	if got, want := strings.Join(users, " "), "ANAAPP ANAREADER ROOTAPP+create ROOTREADER admin2+create+admin ana ben dora+create eve"; got != want {
		t.Errorf("the users are %s, want %s", got, want)
	}
	if got, want := strings.Join(findings, ", "), `user "cleo" false, user "gone" true, user "odd name" false, service account "EXPIRING" false, service account "OFFAPP" true`; got != want {
		t.Errorf("the findings are %s, want %s", got, want)
	}
	for request, want := range map[string]bool{
		"ana PutObject photos/a": true, "ana GetObject photos/secret/a": false, "ana GetObjectVersion photos/secret/a": false,
		"ana PutObjectAcl photos/secret/a": false, "ana GetObjectAttributes photos/secret/a": false, "ana GetObject logs/a": false,
		"ANAAPP PutObject photos/a": true, "ANAAPP GetObject photos/secret/a": false,
		"ANAREADER GetObject photos/a": true, "ANAREADER PutObject photos/a": false, "ANAREADER GetObject logs/a": false, "ANAREADER GetObject photos/secret/a": false,
		"ROOTREADER GetObject logs/a": true, "ROOTREADER GetObject shared/a": false, "ROOTAPP DeleteBucket shared/": true,
		"ben GetObject logs/a": true, "ben ListBucket logs/": false, "ben PutObject shared/ben/a": true, "ben PutObject shared/cleo/a": false,
		"cleo PutObject shared/cleo/a": false, "dora DeleteObject logs/a": true, "eve GetObject logs/a": false,
	} {
		words := strings.Fields(request)
		bucket, key, _ := strings.Cut(words[2], "/")
		if got := allows(t, tr.In(bucket, names(tr), policy.MaxSize), bucket, words[0], words[1], key); got != want {
			t.Errorf("%s: %v, want %v", request, got, want)
		}
	}
	if got := names(e.Translate("ana", exported())); slices.Contains(got, "ROOTAPP") {
		t.Errorf("a service account of an unknown parent is among %q", got)
	}
}

// exportWith has the user "ana" with some statements, and its service account "app" with others.
func exportWith(parent, own string) fstest.MapFS {
	files := fstest.MapFS{}
	for name, text := range map[string]string{"groups": "{}", "group_mappings": "{}",
		"users": `{"ana":{"secretKey":"ana-secret","status":"enabled"}}`, "user_mappings": `{"ana":{"policy":"p,deleted"}}`,
		"policies": `{"p":{"Statement":[` + parent + `]}}`,
		"svcaccts": `{"app":{"parent":"ana","secretKey":"app-secret","status":"on","sessionPolicy":{"Statement":[` + own + `]}}}`,
	} {
		files["iam-assets/"+name+".json"] = &fstest.MapFile{Data: []byte(text)}
	}
	return files
}

func written(effect, action, resource, more string) string {
	return fmt.Sprintf(`{"Effect":%q,"Action":%q,"Resource":"arn:aws:s3:::%s"%s}`, effect, action, resource, more)
}

func TestPoliciesAreNeverWidened(t *testing.T) {
	all, unknown := written("Allow", "s3:*", "*", ""), `,"Condition":{"StringEquals":{"jwt:groups":"x"}}`
	for name, c := range map[string]struct{ parent, own, role, allowed, denied, finding string }{
		"all":              {parent: all, role: "owner", allowed: "ana DeleteBucket ", denied: "app GetObject a"},
		"reader":           {parent: written("Allow", "s3:Get*", "box/*", "") + "," + written("Allow", "s3:List*", "box/*", ""), role: "read", allowed: "ana GetBucketPolicy ", denied: "ana PutObject a"},
		"bucket alone":     {parent: written("Allow", "s3:*", "box", ""), allowed: "ana ListBucket ", denied: "ana GetObject a"},
		"wildcard name":    {parent: written("Allow", "s3:GetObject", "b*/x", ""), allowed: "ana GetObject d/x", denied: "ana GetObject dx"},
		"similar name":     {parent: written("Allow", "s3:*", "boxes/*", ""), denied: "ana GetObject es/a"},
		"not action":       {parent: `{"Effect":"Allow","NotAction":"s3:Delete*","Resource":"*"}`, role: "read", allowed: "ana PutObject a", denied: "ana DeleteObject a"},
		"deleting version": {parent: written("Allow", "s3:DeleteObject", "box/*", ""), allowed: "ana DeleteObjectVersion a"},
		"keeping versions": {parent: written("Allow", "s3:DeleteObject", "box/*", "") + "," + written("Deny", "s3:DeleteObjectVersion", "box/*", ""),
			allowed: "ana DeleteObject a", denied: "ana DeleteObjectVersion a"},
		"reading version":  {parent: written("Allow", "s3:GetObjectVersion", "box/a", ""), allowed: "ana GetObjectVersion a", denied: "ana GetObject b"},
		"version wildcard": {parent: written("Allow", "s3:GetObjectV*", "box/a", ""), denied: "ana GetObject a"},
		"all but reading":  {parent: `{"Effect":"Allow","NotAction":"s3:GetObject","Resource":"*"}`, denied: "ana GetObjectVersion a"},
		"all but versions": {parent: `{"Effect":"Allow","NotAction":"s3:GetObjectVersion","Resource":"*"}`, denied: "ana GetObject a"},
		"listing versions": {parent: written("Allow", "s3:List*", "box", "") + "," + written("Deny", "s3:ListBucket", "box", ""),
			allowed: "ana ListBucketVersions ", denied: "ana ListBucket "},
		"denied listing": {parent: written("Allow", "s3:ListBucket", "box", "") + "," + written("Deny", "s3:ListBucket", "box", ""), denied: "ana ListBucketVersions "},
		"other listing": {parent: written("Allow", "s3:ListBucket", "box", ""), own: written("Allow", "s3:ListBucketVersions", "box", ""),
			allowed: "ana ListBucketVersions ", denied: "app ListBucketVersions "},
		"lifting a deny": {parent: all + "," + written("Deny", "s3:GetObject", "box/a", ""), allowed: "ana GetBucketPolicy ", denied: "ana PutBucketPolicy ",
			finding: "does not get s3:PutBucketPolicy and s3:DeleteBucketPolicy"},
		"own deny": {parent: all, own: all + "," + written("Deny", "s3:PutBucketPolicy", "box", ""), role: "owner", denied: "app DeleteBucketPolicy ",
			finding: "does not get s3:DeleteBucketPolicy,"},
		"deny elsewhere":   {parent: all + "," + written("Deny", "s3:*", "other/*", ""), role: "owner", allowed: "ana PutBucketPolicy "},
		"unknown allow":    {parent: written("Allow", "s3:*", "*", unknown), denied: "ana GetObject a", finding: "an Allow of the policy \"p\" is left out"},
		"unknown deny":     {parent: all + "," + written("Deny", "s3:PutObject", "box/a*", unknown), allowed: "ana PutObject b", denied: "ana PutObject a", finding: "denies more here"},
		"unknown variable": {parent: all + "," + written("Deny", "s3:*", "${jwt:sub}/a", ""), allowed: "ana GetObject b", denied: "ana GetObject a", finding: "${jwt:sub}"},
		"unknown field":    {parent: written("Allow", "s3:*", "*", `,"Until":"2020"`), denied: "ana GetObject a", finding: "cannot be read"},
		"not resource":     {parent: all + `,{"Effect":"Deny","Action":"s3:*","NotResource":"arn:aws:s3:::box/a"}`, denied: "ana GetObject b", finding: "NotResource"},
		"other resource":   {parent: `{"Effect":"Allow","Action":"s3:*","NotResource":"arn:aws:s3:::other/*"}`, role: "owner", allowed: "ana GetObject a"},
		"parent's name":    {parent: written("Allow", "s3:*", "box/${aws:username}/*", ""), own: all, allowed: "app GetObject ana/a", denied: "app GetObject app/a"},
		"parent's deny": {parent: all + "," + written("Deny", "s3:*", "*", `,"Condition":{"StringEquals":{"aws:username":"ana"}}`), own: all,
			denied: "app GetObject a", finding: "has other values here"},
		"common prefix": {parent: written("Allow", "s3:*", "box/a*", ""), own: written("Allow", "s3:Get*", "box/ab*", ""), allowed: "app GetObject abc", denied: "app GetObject ac"},
		"no common form": {parent: written("Allow", "s3:*", "box/a*", ""), own: written("Allow", "s3:*", "box/*z", ""),
			denied: "app GetObject bz", finding: "cannot be written as a statement"},
	} {
		t.Run(name, func(t *testing.T) {
			e, err := readFrom(exportWith(c.parent, c.own))
			if err != nil {
				t.Fatal(err)
			}
			tr := e.Translate("", exported())
			a := tr.In("box", names(tr), policy.MaxSize)
			if said := fmt.Sprint(tr.Findings, a.Findings); !strings.Contains(said, c.finding) || c.finding == "" && said != "[] []" {
				t.Errorf("the findings are %s, want %q", said, c.finding)
			}
			if a.Roles["ana"] != c.role {
				t.Errorf("the role is %q, want %q", a.Roles["ana"], c.role)
			}
			for request, want := range map[string]bool{c.allowed: true, c.denied: false} {
				if words := strings.Split(request, " "); request != "" && allows(t, a, "box", words[0], words[1], words[2]) != want {
					t.Errorf("%q is not allowed=%v by %s", request, want, a.Statements)
				}
			}
		})
	}
}

func TestUserGetsAllItsStatementsOrNone(t *testing.T) {
	e, err := readFrom(exportWith(written("Allow", "s3:GetObject", "*", "")+","+written("Deny", "s3:GetObject", "box/a", ""), ""))
	if err != nil {
		t.Fatal(err)
	}
	tr, fitted := e.Translate("", exported()), false
	for room := range 600 {
		a := tr.In("box", []string{"ana"}, room)
		list, _ := json.Marshal(a.Statements)
		if fitted = len(a.Statements) == 2; fitted && len(list)-len("[]") > room || !fitted && (len(a.Statements) > 0 || len(a.Findings) != 1) {
			t.Fatalf("with room for %d bytes: %s, %v", room, list, a.Findings)
		}
	}
	if !fitted {
		t.Error("they never fit")
	}
}

func TestBadExportIsRefused(t *testing.T) {
	if _, err := Read(strings.NewReader("{}"), 2); err == nil || !strings.Contains(err.Error(), "not the ZIP file") {
		t.Errorf("a file of JSON: %v", err)
	}
	for want, change := range map[string]func(fstest.MapFS){
		"lacks iam-assets/groups.json":     func(files fstest.MapFS) { delete(files, "iam-assets/groups.json") },
		"users.json: it is not valid JSON": func(files fstest.MapFS) { files["iam-assets/users.json"].Data = []byte(`{"a":`) },
		"a.secretKey: expected a string":   func(files fstest.MapFS) { files["iam-assets/users.json"].Data = []byte(`{"a":{"secretKey":1}}`) },
		"larger than 64 MiB":               func(files fstest.MapFS) { files["iam-assets/users.json"].Data = make([]byte, maxDocument+1) },
	} {
		files := exportWith("", "")
		change(files)
		if _, err := readFrom(fs.FS(files)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func FuzzRead(f *testing.F) {
	raw, err := os.ReadFile("testdata/iam-info.zip")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	f.Fuzz(func(t *testing.T, raw []byte) {
		if e, err := Read(bytes.NewReader(raw), int64(len(raw))); err == nil {
			tr := e.Translate("minioroot", exported())
			allows(t, tr.In("photos", names(tr), policy.MaxSize/2), "photos", "ana", "GetObject", "a")
		}
	})
}

// sourceMayAllow evaluates statements directly, and takes every condition for what favors the request.
func sourceMayAllow(list []*statement, action, resource string) (allowed bool) {
	fits := func(arn string) bool {
		pattern := regexp.QuoteMeta(nameVariable.ReplaceAllLiteralString(strings.TrimPrefix(arn, arnS3), "ana"))
		re, err := regexp.Compile("(?s)^" + strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(pattern) + "$")
		return err == nil && (strings.HasPrefix(arn, arnS3) || strings.HasPrefix(arn, "*")) && re.MatchString(resource)
	}
	for _, s := range list {
		applies := s.names(action) && (len(s.NotResource) > 0 && len(s.Resource) == 0 || slices.ContainsFunc(s.Resource, fits)) && !slices.ContainsFunc(s.NotResource, fits)
		if applies && !s.allows() && len(s.Condition) == 0 {
			return false
		}
		allowed = allowed || applies && s.allows()
	}
	return allowed
}

// Whatever the policies are, a node accepts their translation, and that allows nothing which they do not.
func FuzzTranslationIsNoWider(f *testing.F) {
	all := written("Allow", "s3:*", "*", "")
	f.Add(all+","+written("Deny", "s3:Put*", "b?x/a*", ""), written("Allow", "s3:*", "*/${aws:username}/*", ""), "d/ana/a")
	f.Add(written("Allow", "s3:PutObject", "box/a*", `,"Condition":{"Bool":{"aws:SecureTransport":[false]}}`), all, "ab")
	f.Add(all, all+`,{"Effect":"Deny","NotAction":["s3:Get*"],"NotResource":["arn:aws:s3:::box/a"]}`, "b")
	f.Fuzz(func(t *testing.T, parent, own, key string) {
		e, err := readFrom(exportWith(parent, own))
		if err != nil || key == "" || strings.ToValidUTF8(key, "") != key {
			return
		}
		tr := e.Translate("", exported())
		a := tr.In("box", names(tr), policy.MaxSize/2)
		for name, who := range tr.identities {
			for _, list := range who.lists {
				if allows(t, a, "box", name, "PutObject", key) && !sourceMayAllow(list, "s3:PutObject", "box/"+key) {
					t.Errorf("%s may write %q by %v and %s", name, key, a.Roles, a.Statements)
				}
			}
		}
	})
}

func TestExportIsReadPackedUnpackedAndPiped(t *testing.T) {
	files, dir := exportWith("", ""), t.TempDir()
	want, err := readFrom(files)
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	err = errors.Join(err, archive.AddFS(files), archive.Close(), os.CopyFS(dir, files))
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "iam.zip"), packed.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"iam.zip", ".", "iam-assets"} {
		if got, err := Open(filepath.Join(dir, name)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
	}
	if got, err := ReadStream(&packed); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("from a pipe: %+v, %v", got, err)
	}
	if _, err := Open(t.TempDir()); err == nil || !strings.Contains(err.Error(), "lacks policies.json") {
		t.Errorf("an empty directory: %v", err)
	}
}
