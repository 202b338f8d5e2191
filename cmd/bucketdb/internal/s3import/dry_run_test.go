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
			for _, dry := range []bool{true, false} {
				if complete, said := f.run(nil, func(o *Options) { o.DryRun, o.History = dry, !c.current }); complete != c.complete {
					t.Errorf("dry run: %t, complete: %t:\n%s", dry, complete, said)
				}
			}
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
