package s3import

import (
	"fmt"
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// asUser returns the node as a new user with some limits, and with a role in the store's bucket unless that is "".
func (f *fakeStore) asUser(role string, limits api.Limits) testnode.Node {
	f.Helper()
	name := "user-of-" + f.bucket
	f.Check(f.Client.AddUser(f.Context(), name))
	key, err := f.Client.AddKey(f.Context(), name, "")
	f.Check(err)
	if limits != (api.Limits{}) {
		f.Check(f.Client.SetLimits(f.Context(), api.LimitsChange{User: name, Set: limits}))
	}
	if role != "" {
		f.makeTarget()
		f.Check(f.Client.Grant(f.Context(), name, api.Grant{Bucket: api.Name(f.bucket), Role: role}))
	}
	return f.As(key)
}

func (f *fakeStore) makeTarget() {
	f.Helper()
	_, err := f.Client.CreateBucket(f.Context(), f.bucket, "")
	f.Check(err)
}

func (f *fakeStore) publish() {
	f.settings["policy"] = fmt.Sprintf(`{"Statement":[{"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::%s/*"}]}`, f.bucket)
}

func (f *fakeStore) setQuota(q api.Quota) {
	f.Helper()
	_, err := f.Client.SetQuota(f.Context(), f.bucket, q)
	f.Check(err)
}

// deny makes the target with a policy that denies everyone an action on some keys.
func (f *fakeStore) deny(action, keys, condition string) {
	f.Helper()
	f.makeTarget()
	f.Check(f.Client.SetPolicy(f.Context(), f.bucket, fmt.Appendf(nil,
		`{"Statement":{"Effect":"Deny","Principal":"*","Action":%q,"Resource":"arn:aws:s3:::%s/%s"%s}}`, action, f.bucket, keys, condition)))
}

// endsAlike requires the same result of a dry run and of the import after it.
func (f *fakeStore) endsAlike(history, want bool) {
	f.Helper()
	for _, dry := range []bool{true, false} {
		if complete, said := f.run(nil, func(o *Options) { o.DryRun, o.History = dry, history }); complete != want {
			f.Errorf("history: %t, dry run: %t, complete: %t:\n%s", history, dry, complete, said)
		}
	}
}

func TestDryRunJudgesEachKey(t *testing.T) {
	node := testnode.Guarded(t)
	const withoutSSE = `,"Condition":{"Null":{"s3:x-amz-server-side-encryption":"true"}}`
	files := func(n int64) func(*fakeStore) {
		return func(f *fakeStore) { f.makeTarget(); f.setQuota(api.Quota{Files: n}) }
	}
	filesOfCreator := func(n int64) func(*fakeStore) {
		return func(f *fakeStore) { f.Node = f.asUser("", api.Limits{QuotaFiles: &n}) }
	}
	for name, c := range map[string]struct {
		prepare  func(f *fakeStore)
		complete bool
	}{
		"no room for directories": {prepare: files(4)},
		"room for directories":    {complete: true, prepare: files(5)},
		"no room of a creator":    {prepare: filesOfCreator(4)},
		"room of a creator":       {complete: true, prepare: filesOfCreator(5)},
		"directory is here": {complete: true, prepare: func(f *fakeStore) {
			files(6)(f)
			f.Put(f.bucket, "d/own")
		}},
		"denied prefix":    {prepare: func(f *fakeStore) { f.deny("s3:PutObject", "d/*", "") }},
		"other prefix":     {complete: true, prepare: func(f *fakeStore) { f.deny("s3:PutObject", "x/*", "") }},
		"needs encryption": {prepare: func(f *fakeStore) { f.deny("s3:PutObject", "*", withoutSSE) }},
	} {
		for _, history := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", history), func(t *testing.T) {
				f := newStore(t, node, "")
				for _, key := range []string{"a", "d/f", "d/e/g"} {
					f.put(key, "x")
				}
				c.prepare(f)
				f.endsAlike(history, c.complete)
			})
		}
	}
}

func TestDryRunOnAnOpenNodeIgnoresPolicies(t *testing.T) {
	f := newStore(t, testnode.New(t), "")
	f.deny("s3:PutObject", "*", "")
	for _, history := range []bool{false, true} {
		f.put(fmt.Sprint(history), "x")
		f.endsAlike(history, true)
	}
}

func TestDryRunJudgesDeletions(t *testing.T) {
	f := newStore(t, testnode.Guarded(t), "")
	f.put("stays", "x")
	f.put("goes", "y")
	f.deny("s3:DeleteObject", "goes", "")
	f.endsAlike(true, true)
	f.purge("y")
	f.endsAlike(true, false)
}

func TestDryRunEndsAsTheImportDoes(t *testing.T) {
	node := testnode.Guarded(t)
	node.Check(node.Client.SetLimits(t.Context(), api.LimitsChange{User: api.AllUsers, Set: api.Limits{Public: new(false)}}))
	for name, c := range map[string]struct {
		prepare           func(f *fakeStore)
		current, complete bool
	}{
		"public policy": {prepare: (*fakeStore).publish},
		"public acl": {prepare: func(f *fakeStore) {
			f.settings["acl"] = `<AccessControlPolicy><Owner><ID>me</ID></Owner><AccessControlList><Grant><Grantee>` +
				`<URI>http://acs.amazonaws.com/groups/global/AllUsers</URI></Grantee><Permission>READ</Permission></Grant></AccessControlList></AccessControlPolicy>`
		}},
		"user who may publish": {complete: true, prepare: func(f *fakeStore) {
			f.publish()
			f.Node = f.asUser("", api.Limits{Public: new(true)})
		}},
		"owner who may publish": {complete: true, prepare: func(f *fakeStore) {
			f.publish()
			f.asUser("", api.Limits{Public: new(true)})
			_, err := f.Client.CreateBucket(f.Context(), f.bucket, "user-of-"+f.bucket)
			f.Check(err)
		}},
		"blocked policy": {prepare: func(f *fakeStore) {
			f.publish()
			f.settings["publicAccessBlock"] = "<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy></PublicAccessBlockConfiguration>"
			f.asUser("", api.Limits{Public: new(true)})
			_, err := f.Client.CreateBucket(f.Context(), f.bucket, "user-of-"+f.bucket)
			f.Check(err)
		}},
		"bad name":           {current: true, prepare: func(f *fakeStore) { f.bucket = "Upper_Case" }},
		"reader":             {current: true, prepare: func(f *fakeStore) { f.Node = f.asUser("read", api.Limits{}) }},
		"writer":             {current: true, complete: true, prepare: func(f *fakeStore) { f.Node = f.asUser("write", api.Limits{}) }},
		"creator":            {current: true, complete: true, prepare: func(f *fakeStore) { f.Node = f.asUser("", api.Limits{}) }},
		"no further bucket":  {current: true, prepare: func(f *fakeStore) { f.Node = f.asUser("", api.Limits{Buckets: new(int64(0))}) }},
		"quota of a creator": {prepare: func(f *fakeStore) { f.Node = f.asUser("", api.Limits{QuotaBytes: new(int64(5))}) }},
		"small quota":        {current: true, prepare: func(f *fakeStore) { f.makeTarget(); f.setQuota(api.Quota{Bytes: 5}) }},
		"large quota":        {current: true, complete: true, prepare: func(f *fakeStore) { f.makeTarget(); f.setQuota(api.Quota{Bytes: 1 << 20}) }},
		"owner without keys": {prepare: func(f *fakeStore) {
			f.put("sealed", "secret").header[headerEncrypted] = "AES256"
			f.Node = f.asUser("owner", api.Limits{})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newStore(t, node, "")
			f.put("key", "some content")
			c.prepare(f)
			f.endsAlike(!c.current, c.complete)
		})
	}
}

func TestDryRunOnAnOpenNodeEndsAsTheImportDoes(t *testing.T) {
	f := newStore(t, testnode.New(t), "")
	f.Check(f.Client.SetLimits(t.Context(), api.LimitsChange{User: api.AllUsers, Set: api.Limits{Public: new(false)}}))
	f.publish()
	dry, predicted := f.run(nil, dryRun)
	if complete, said := f.run(nil); complete != dry {
		t.Errorf("the dry run says\n%s\nand the import\n%s", predicted, said)
	}
}
