package s3import

import (
	"archive/zip"
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/minioiam"
	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/internal/bucketsettings"
	"github.com/skshohagmiah/bucketdb/internal/clusterconfig"
	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/internal/policy"
	"github.com/skshohagmiah/bucketdb/server"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/s3"
)

func (f *fakeStore) configuration() *clusterconfig.Document {
	d, err := clusterconfig.Read(f.Context(), f.Client, true)
	f.Check(err)
	return d
}

func (f *fakeStore) settingsHere() bucketsettings.Bucket { return f.configuration().Buckets[f.bucket] }

func (f *fakeStore) statement(effect, principal, more string) string {
	return fmt.Sprintf(`{"Effect":%q,"Principal":{"AWS":[%q]},"Action":["s3:GetObject"],"Resource":["arn:aws:s3:::%s/*"]%s}`, effect, principal, f.bucket, more)
}

func policyOf(statements ...string) string {
	return `{"Version":"2012-10-17","Statement":[` + strings.Join(statements, ",") + "]}"
}

func lifecycleXML(rules ...string) string {
	return "<LifecycleConfiguration><Rule><Status>Enabled</Status>" + strings.Join(rules, "</Rule><Rule><Status>Enabled</Status>") + "</Rule></LifecycleConfiguration>"
}

func expiresAfter(days int) string {
	return fmt.Sprintf("<ID>old</ID><Filter><Prefix>tmp/</Prefix></Filter><Expiration><Days>%d</Days></Expiration>", days)
}

func TestEverySettingIsImportedOrIsBucketDBsOwn(t *testing.T) {
	t.Parallel()
	covered := " scheme compression mount_retention snapshots owner versioning " + strings.Join(Skippable(), " ") + " "
	for _, s := range bucketsettings.All() {
		if !strings.Contains(covered, " "+s.About().Name+" ") {
			t.Errorf("import has no reader for the setting %s", s.About().Name)
		}
	}
}

func TestSettingsFollowTheSource(t *testing.T) {
	t.Parallel()
	node, _ := testnode.Start(t, "", server.Options{Lifecycle: s3.Lifecycle()})

	t.Run("all", func(t *testing.T) {
		f := newStore(t, node, "Enabled")
		f.put("k", "larger than the quota")
		for query, document := range map[string]string{
			"object-lock": "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>" +
				"<Mode>GOVERNANCE</Mode><Years>2</Years></DefaultRetention></Rule></ObjectLockConfiguration>",
			"quota":             `{"quota":5,"quotatype":"hard"}`,
			"lifecycle":         lifecycleXML(expiresAfter(1)),
			"publicAccessBlock": "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>",
			"policy":            policyOf(f.statement("Allow", "*", "")),
			"ownershipControls": "<OwnershipControls><Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule></OwnershipControls>",
			"acl": "<AccessControlPolicy><AccessControlList><Grant><Grantee><URI>" + policy.KnownUsers +
				"</URI></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>",
			"cors":     "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod><AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>",
			"tagging":  "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>",
			"location": "<LocationConstraint>eu-west-3</LocationConstraint>",
		} {
			f.settings[query] = document
		}
		f.completes("1 versions (21 B) would be copied", dryRun)
		if _, created := f.configuration().Buckets[f.bucket]; created {
			t.Fatal("a dry run has created the bucket")
		}
		f.completes("bucketdb bucket lifecycle all --on old")
		got := f.settingsHere()
		if !policy.Kept([]byte(got.Policy)).Public() {
			t.Errorf("the policy is %s", got.Policy)
		}
		got.Policy, got.Scheme = "", ""
		want := `{"quota":{"bytes":5},"versioning":"enabled","object_lock":{"mode":"governance","years":2},` +
			`"lifecycle":[{"id":"old","off":true,"prefix":"tmp/","days":1}],"public_access_block":{"block_public_acls":false,` +
			`"ignore_public_acls":true,"block_public_policy":false,"restrict_public_buckets":false},"ownership":"ObjectWriter",` +
			`"acl":[{"to":"` + policy.KnownUsers + `","permission":"READ"}],"cors":[{"methods":["GET"],"origins":["*"]}],` +
			`"tags":{"a":"b"},"location":"eu-west-3"}`
		if configtext.Show(got) != want {
			t.Errorf("the settings are\n%s, want\n%s", configtext.Show(got), want)
		}
		if e := f.entries("k")[0]; e.Retention != nil {
			t.Errorf("the version has got the default retention: %+v", e.Retention)
		}
		f.settings = map[string]string{"versioning": f.settings["versioning"], "object-lock": f.withLocks().settings["object-lock"]}
		f.completes(nothingToDo)
		if got := configtext.Show(f.settingsHere()); got != `{"scheme":"replicated:3","versioning":"enabled","object_lock":{}}` {
			t.Errorf("after their removal, the settings are %s", got)
		}
	})

	t.Run("changed here", func(t *testing.T) {
		f := newStore(t, node, "Suspended")
		f.settings["lifecycle"], f.settings["policy"] = lifecycleXML(expiresAfter(1)), policyOf(f.statement("Allow", "*", ""))
		f.completes("")
		_, err := f.Client.SetLifecycle(t.Context(), f.bucket, []api.LifecycleRule{{ID: "mine", Days: 9}})
		f.Check(cmp.Or(err, f.Client.DeletePolicy(t.Context(), f.bucket)))
		f.completes("")
		f.settings["lifecycle"] = lifecycleXML(expiresAfter(2))
		f.settings["policy"] = policyOf(f.statement("Allow", "*", `,"Sid":"other"`))
		f.fails("lifecycle: " + errChangedHere.Error())
		f.fails("policy: " + errChangedHere.Error())
		f.completes("", func(o *Options) { o.Skip = []string{"lifecycle", "policy"} })
		if got := f.settingsHere(); got.Lifecycle[0].ID != "mine" || got.Policy != "" || got.Versioning != bucketsettings.Suspended {
			t.Errorf("the settings are %+v", got)
		}
	})

	t.Run("not carried", func(t *testing.T) {
		f := newStore(t, node, "")
		f.settings["lifecycle"] = lifecycleXML(expiresAfter(1), "<ID>all</ID><Filter/><Expiration><Days>1</Days><ExpiredObjectAllVersions>true</ExpiredObjectAllVersions></Expiration>")
		f.settings["replication"] = "<ReplicationConfiguration><Rule/></ReplicationConfiguration>"
		f.settings["notification"] = "<NotificationConfiguration><QueueConfiguration><Event>s3:ObjectCreated:*</Event><Queue>arn:minio:sqs::1:webhook</Queue></QueueConfiguration></NotificationConfiguration>"
		f.settings["encryption"] = "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
		f.settings["cors"] = "<html>"
		f.settings["policy"] = policyOf(f.statement("Allow", "ana", ""))
		for _, dry := range []bool{true, false} {
			_, said := f.run(nil, func(o *Options) { o.DryRun = dry })
			for _, want := range []string{`lifecycle: the rule "all"`, "replication: it cannot be carried", `"arn:minio:sqs::1:webhook" (s3:ObjectCreated:*): S3 does not show`,
				"--encryption-key-file", "cors: it cannot be read", "policy: statement 1: it allows named principals", "6 settings"} {
				if !strings.Contains(said, want) {
					t.Errorf("dry run: %v: %q is not in\n%s", dry, want, said)
				}
			}
		}
		if got := f.settingsHere(); len(got.Lifecycle) != 1 || got.Policy != "" {
			t.Errorf("the settings are %+v", got)
		}
	})

	t.Run("never wider", func(t *testing.T) {
		f := newStore(t, node, "")
		allow := f.statement("Allow", "*", "")
		f.settings["policy"] = policyOf(allow, f.statement("Deny", "*", `,"Condition":{"StringEquals":{"aws:SourceVpc":["x"]}}`))
		f.fails("policy: every Allow, since a Deny is left out")
		f.settings["policy"] = policyOf(allow)
		f.quirk = func(w http.ResponseWriter, r *http.Request, _ string) bool {
			return r.URL.Query().Has("publicAccessBlock") && writeS3Error(w, 403, "AccessDenied")
		}
		f.fails("policy: " + errClosed.Error())
		if got := f.settingsHere().Policy; got != "" {
			t.Errorf("the policy is %s", got)
		}
	})

	t.Run("quota behind a proxy", func(t *testing.T) {
		f := newStore(t, node, "")
		f.settings["quota"] = `{"size":5000}`
		for _, server := range []string{"nginx/1.22", "bucketdb/0.5.0"} { // the second shows none, which removes none
			f.quirk = func(w http.ResponseWriter, _ *http.Request, _ string) bool {
				w.Header().Set("Server", server)
				return false
			}
			if f.completes(""); f.settingsHere().Quota.Bytes != 5000 {
				t.Errorf("from %s the quota is %+v", server, f.settingsHere().Quota)
			}
		}
	})

	t.Run("over quota", func(t *testing.T) {
		f := newStore(t, node, "")
		f.put("a", "0123456789")
		f.settings["quota"] = `{"size":8}`
		const full = "warning: bucket over-quota: quota: its 10 B fill the quota of 8 B, so writes fail: " +
			"raise it with 'bucketdb bucket quota over-quota --bytes SIZE'"
		f.completes(full, dryRun)
		f.completes(full)
		f.completes(full)
		f.put("b", "more")
		f.settings["quota"] = `{"size":100}` // the new object needs it
		if complete, said := f.run(nil); !complete || strings.Contains(said, "warning") {
			t.Errorf("complete: %v:\n%s", complete, said)
		}
		f.put("c", strings.Repeat("c", 200))
		f.settings["quota"] = "{}"
		f.completes("1 versions")
	})

	t.Run("missing", func(t *testing.T) {
		f := newStore(t, node, "")
		f.quirk = func(w http.ResponseWriter, _ *http.Request, _ string) bool {
			return writeS3Error(w, 404, "NoSuchBucket")
		}
		f.fails("NoSuchBucket")
		if _, created := f.configuration().Buckets[f.bucket]; created {
			t.Error("the bucket was created")
		}
	})
}

// exportOf returns an export whose users have the secret "NAME-secret", and the policies that follow their names.
func exportOf(t *testing.T, policies ...string) *minioiam.Export {
	var users, mappings []string
	for i := 0; i < len(policies); i += 2 {
		users = append(users, fmt.Sprintf(`%q:{"secretKey":"%[1]s-secret","status":"enabled"}`, policies[i]))
		mappings = append(mappings, fmt.Sprintf(`%q:{"policy":%q}`, policies[i], policies[i+1]))
	}
	return exportWith(t, map[string]string{"users": strings.Join(users, ","), "user_mappings": strings.Join(mappings, ",")})
}

// exportWith returns an export whose documents have some members.
func exportWith(t *testing.T, documents map[string]string) *minioiam.Export {
	var file bytes.Buffer
	archive := zip.NewWriter(&file)
	for name, members := range map[string]string{"users": documents["users"], "user_mappings": documents["user_mappings"],
		"groups": documents["groups"], "group_mappings": "", "svcaccts": documents["svcaccts"],
		"policies": `"all":` + policyOf(`{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::src/*"}`) +
			`,"readwrite":` + policyOf(`{"Effect":"Allow","Action":"s3:*","Resource":"arn:aws:s3:::*"}`) +
			`,"no-versions":` + policyOf(`{"Effect":"Deny","Action":"s3:ListBucketVersions","Resource":"arn:aws:s3:::src"}`) +
			`,"deny":` + policyOf(`{"Effect":"Deny","Action":"s3:GetObject","Resource":"arn:aws:s3:::src/secret"}`) +
			`,"put":` + policyOf(`{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::src/*"}`) +
			`,"get":` + policyOf(`{"Effect":"Allow","Action":"s3:GetObject","Resource":"arn:aws:s3:::src/*"}`),
	} {
		w, err := archive.Create("iam-assets/" + name + ".json")
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(w, "{"+members+"}")
	}
	err := archive.Close()
	e, readErr := minioiam.Read(bytes.NewReader(file.Bytes()), int64(file.Len()))
	if err = cmp.Or(err, readErr); err != nil {
		t.Fatal(err)
	}
	return e
}

func TestUsersFollowTheExport(t *testing.T) {
	f, ctx := newStore(t, testnode.Guarded(t), ""), t.Context()
	f.put("k", "content")
	imports := func(e *minioiam.Export, wantComplete bool, says string, changes ...func(*Options)) {
		t.Helper()
		if complete, said := f.run(e, changes...); complete != wantComplete || !strings.Contains(said, says) || strings.Contains(said, "-secret") {
			t.Fatalf("complete: %v, want %v, %q and no secret in:\n%s", complete, wantComplete, says, said)
		}
	}
	has := func(user, want string) {
		t.Helper()
		d := f.configuration()
		reads := policy.Kept([]byte(d.Buckets["src"].Policy)).Decide(&policy.Request{Action: "s3:GetObject", Bucket: "src", Key: "k", User: user})
		if got := fmt.Sprintf("%s,%s,%v", d.Users[user].Keys[user], d.Users[user].Grants["src"], reads == policy.Allowed); got != want {
			t.Fatalf("the secret, the role and the statement of %s are %q, want %q", user, got, want)
		}
	}
	first := exportOf(t, "ana", "all", "ben", "get", "cleo", "all")
	imports(first, true, "users: 3 would be added", dryRun)
	has("ana", ",,false")
	f.Check(f.Client.AddUser(ctx, "ana")) // as a killed run leaves it
	imports(first, true, "users: 3 added")
	imports(first, true, "users: 0 added, 3 already present")
	f.completes(nothingToDo) // without the export
	has("ana", "ana-secret,owner,false")
	has("ben", "ben-secret,,true")
	if _, err := f.As(api.Credentials{AccessKey: "ben", SecretKey: "ben-secret"}).Client.CreateBucket(ctx, "bens", ""); err == nil {
		t.Error("a user who could create no bucket at the source has created one")
	}

	mine := f.statement("Deny", "nobody", "")
	f.Check(f.Client.SetPolicy(ctx, "src", []byte(strings.Replace(f.settingsHere().Policy, "[", "["+mine+",", 1))))
	f.Check(f.Client.RemoveUser(ctx, "cleo"))
	imports(exportOf(t, "ana", "get", "cleo", "all"), true, `user "cleo": it was removed here`)
	has("ana", "ana-secret,,true")
	has("ben", ",,false")
	has("cleo", ",,false")
	if got := f.settingsHere().Policy; !strings.Contains(got, mine) {
		t.Errorf("the statement that was written here is not in %s", got)
	}

	_, err := f.Client.AddKey(ctx, "ana", "ana")
	f.Check(cmp.Or(err, f.Client.AddUser(ctx, "dora")))
	_, err = f.Client.AddKey(ctx, "dora", "")
	f.Check(err)
	imports(exportOf(t, "ana", "all", "dora", "all", "root", "all", "ROOTKEY", "all"), false, "3 users or groups are missing")
	has("ana", ",owner,false") // with the key that it has got here
	has("dora", ",,false")
	has("ROOTKEY", ",,false")
}

func TestUsersLoseAccessToBucketsThatAreNotImported(t *testing.T) {
	for name, change := range map[string]func(*fakeStore){
		"deleted":    func(f *fakeStore) { f.bucket = "another" },
		"made again": func(f *fakeStore) { f.created = createdIn("2020") },
		"none left": func(f *fakeStore) {
			f.quirk = func(w http.ResponseWriter, _ *http.Request, _ string) bool {
				fmt.Fprint(w, "<ListAllMyBucketsResult/>")
				return true
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStore(t, testnode.Guarded(t), "")
			f.bucket, f.created = "src", createdIn("2019")
			admits := func(want string) {
				t.Helper()
				d := f.configuration()
				var got []string
				for _, user := range []string{"ana", "ben", "cleo", "dora", "eve"} {
					if d.Users[user].Grants["src"] != "" || strings.Contains(d.Buckets["src"].Policy, `"`+user+`"`) {
						got = append(got, user)
					}
				}
				if strings.Join(got, " ") != want {
					t.Fatalf("%q have access, want %q", got, want)
				}
			}
			f.run(exportOf(t, "ana", "all", "ben", "get", "cleo", "all", "dora", "get"))
			other := newStore(t, f.Node, "")
			other.bucket = "elsewhere"
			other.run(exportOf(t))
			change(f)
			later := exportOf(t, "cleo", "all", "dora", "get", "eve", "all")
			f.run(later, dryRun)
			admits("ana ben cleo dora")
			if complete, said := f.run(later); complete != (name == "deleted") {
				t.Errorf("complete: %v:\n%s", complete, said)
			}
			admits("cleo dora")
		})
	}
}

func TestUserWithADenyCanDoWithoutPolicyChanges(t *testing.T) {
	f, export := newStore(t, testnode.Guarded(t), ""), exportOf(t, "ana", "all,deny")
	if complete, said := f.run(export); complete || !strings.Contains(said, "lift its Deny (skip it with --skip policy_changes)") {
		t.Errorf("complete: %v:\n%s", complete, said)
	}
	if complete, said := f.run(export, skipping("policy_changes")); !complete {
		t.Error(said)
	}
	here := policy.Kept([]byte(f.settingsHere().Policy))
	for r, want := range map[[2]string]bool{{"s3:GetObject", "k"}: true, {"s3:GetObject", "secret"}: false, {"s3:PutBucketPolicy"}: false} {
		if got := here.Decide(&policy.Request{Action: r[0], Bucket: "src", Key: r[1], User: "ana"}) == policy.Allowed; got != want {
			t.Errorf("%v is allowed: %v", r, got)
		}
	}
}

func TestUploadsThatDifferFromMinIOsAreNamed(t *testing.T) {
	f := newStore(t, testnode.Guarded(t), "")
	complete, said := f.run(exportOf(t, "ana", "all", "ben", "put", "cleo", "get"), dryRun)
	if !complete || !strings.Contains(said, "warning: users: MinIO ignores an upload's ACL") || !strings.Contains(said, "these users lack: ben\n") {
		t.Errorf("complete: %v:\n%s", complete, said)
	}
}

func TestUsersWithoutARoleAreNamed(t *testing.T) {
	f := newStore(t, testnode.Guarded(t), "")
	complete, said := f.run(exportOf(t, "ana", "all", "ben", "put", "cleo", "get"), dryRun)
	if !complete || !strings.Contains(said, "until 'bucketdb grant' gives them one: ben, cleo\n") {
		t.Errorf("complete: %v:\n%s", complete, said)
	}
}

func TestImportSaysThatItCannotSeeTheQuotaOfABucketDB(t *testing.T) {
	f := newStore(t, testnode.New(t), "")
	f.servesACLs("BucketDB", map[string]string{"": aclXML("owner"), "null": aclXML("owner")})
	f.put("k", "content")
	f.completes("quota: S3 does not show whether it has one")
}

func TestEveryRunNamesTheLifecycleRulesToTurnOn(t *testing.T) {
	t.Parallel()
	node, _ := testnode.Start(t, "", server.Options{Lifecycle: s3.Lifecycle()})
	f := newStore(t, node, "")
	named := func(id string) string { return strings.Replace(expiresAfter(1), "old", id, 1) }
	f.settings["lifecycle"] = strings.Replace(lifecycleXML(named("disabled"), named("a"), named("it's $b, c")), "Enabled", "Disabled", 1)
	const both = `bucketdb bucket lifecycle src --on 'a,"it'\''s $b, c"'` + "\n"
	f.completes(both, dryRun)
	f.completes(both)
	f.completes(both)
	rules := f.settingsHere().Lifecycle
	rules[2].Off = false
	_, err := f.Client.SetLifecycle(t.Context(), "src", rules)
	f.Check(err)
	f.completes("bucketdb bucket lifecycle src --on a\n")
	rules[1].Prefix = "" // so it is no longer the source's rule
	_, err = f.Client.SetLifecycle(t.Context(), "src", rules)
	f.Check(err)
	if _, said := f.run(nil); strings.Contains(said, "--on") {
		t.Error(said)
	}
}

func TestNarrowerRightsOfUsersAreNamed(t *testing.T) {
	f, export := newStore(t, testnode.Guarded(t), ""), exportOf(t, "ana", "readwrite", "ben", "readwrite,no-versions", "cleo", "get")
	f.importsUsers(export, "--buckets N' allows: ben\n", dryRun)
	f.importsUsers(export, "s3:ListBucketVersions in cases where MinIO allows it: ben\n", dryRun)
}

func TestAnonymousAccessToVersionsFollowsMinIO(t *testing.T) {
	node := testnode.New(t)
	const deny = `{"Effect":"Deny","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::BUCKET/k"}`
	const allow = `{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::BUCKET/*"}`
	for name, c := range map[string]struct {
		policy, says string
		allowed      bool
	}{
		"download":  {policy: policyOf(allow), allowed: true},
		"with deny": {policy: policyOf(allow, deny)},
		"other key": {policy: policyOf(allow, strings.Replace(deny, "/k", "/other", 1)), allowed: true},
		"listing": {policy: strings.NewReplacer("GetObject", "ListBucket", "/*", "", "/k", "").Replace(policyOf(allow, deny)),
			says: "anonymous requests do not get s3:ListBucketVersions"},
		"all but":  {policy: policyOf(strings.Replace(allow, "Action", "NotAction", 1))},
		"wildcard": {policy: policyOf(strings.Replace(allow, "GetObject", "Get*", 1), deny)},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStore(t, node, "")
			f.settings["policy"] = strings.ReplaceAll(c.policy, "BUCKET", f.bucket)
			f.completes(c.says)
			got := policy.Kept([]byte(f.settingsHere().Policy)).Decide(&policy.Request{Action: "s3:GetObjectVersion", Bucket: f.bucket, Key: "k"})
			if (got == policy.Allowed) != c.allowed {
				t.Errorf("the policy is %s", f.settingsHere().Policy)
			}
		})
	}
}
