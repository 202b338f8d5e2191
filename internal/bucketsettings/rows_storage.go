package bucketsettings

import (
	"cmp"
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/internal/configtext"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// These settings say how data is stored, and how much of it.

var scheme = &row[string]{
	Facts: Facts{Name: "scheme", Title: "storage scheme", PatchField: "storage", Takeover: KeepOwn, Restore: AtCreation, Cloned: true},
	field: func(b *Bucket) *string { return &b.Scheme },
	validate: func(text *string) error {
		s, err := object.ParseScheme(strings.ToLower(*text))
		*text = s.String()
		return err
	},
	review: func(old, wanted string, d *Difference) {
		d.Old, d.New = old, cmp.Or(wanted, old) // every bucket has one
		d.warnIf(toleratedLosses(d.New) < toleratedLosses(d.Old), LowersRedundancy)
	},
	addTo: func(change *api.BucketChange, text string) {
		if s, err := object.ParseScheme(text); err == nil { // Validate refuses the rest
			change.Storage = new(api.StorageOf(s))
		}
	},
	load: func(s Stored) string { return s.Scheme.String() },
	send: func(c *api.Client, ctx context.Context, bucket, text string) (api.Bucket, error) {
		s, err := object.ParseScheme(text)
		if err != nil {
			return api.Bucket{}, err
		}
		return c.SetStorage(ctx, bucket, api.StorageOf(s))
	},
	public: description[string]{
		get: func(d *api.Bucket) string {
			if s, err := d.Storage.Scheme(); err == nil {
				return s.String()
			}
			return d.Storage.Type
		},
		set: func(d *api.Bucket, text string) {
			s, _ := object.ParseScheme(text) // it is the text of a stored scheme
			d.Storage = api.StorageOf(s)
		},
	},
	patch: patchedBy(func(in api.BucketChange) *api.Storage { return in.Storage }, func(n Node, ctx context.Context, bucket string, in api.Storage) error {
		s, err := in.Scheme()
		if err != nil {
			return err
		}
		return n.SetScheme(ctx, bucket, s)
	}),
}

// LowersRedundancy is the warning of a change after which data survives the loss of fewer nodes.
const LowersRedundancy = "lowers the redundancy: the data survives the loss of fewer nodes"

// toleratedLosses returns how many nodes the data of a scheme can lose.
func toleratedLosses(text string) int {
	s, err := object.ParseScheme(text)
	switch {
	case err != nil:
		return 0
	case s.Copies():
		return s.Width() - 1
	}
	_, parity := s.Split()
	return parity
}

var compression = &row[string]{
	Facts: Facts{Name: "compression", Title: "compression", Attribute: "trusted.bucketdb.compression", PatchField: "compression",
		Takeover: TakeTheirs, Restore: AtCreation, Cloned: true,
		Command: &Command{Words: "zstd|snappy|none|default", Short: "Show or set a bucket's compression",
			Long: "Show or set how new data in a bucket is compressed on disk: zstd saves the most space, snappy\n" +
				"uses the least CPU, and default follows each node's --compression. Existing data is not changed.\n" +
				"Data that does not shrink (video, archives, encrypted data) is stored uncompressed."}},
	field:    func(b *Bucket) *string { return &b.Compression },
	parse:    func(word string) (string, error) { return word, nil }, // the nodes may know more kinds
	format:   func(kind string) string { return cmp.Or(kind, "default") },
	validate: func(kind *string) error { return configtext.Choose("compression", kind, "zstd", "snappy", "none") },
	load:     func(s Stored) string { return s.Compression },
	send: func(c *api.Client, ctx context.Context, bucket, kind string) (api.Bucket, error) {
		return c.SetCompression(ctx, bucket, cmp.Or(kind, "default"))
	},
	public: describedBy(func(d *api.Bucket) *string { return &d.Compression }),
	patch:  patchedBy(func(in api.BucketChange) *string { return in.Compression }, Node.SetCompression),
}

var encryption = &row[bool]{
	Facts: Facts{Name: "encryption", Title: "encryption", PatchField: "encryption", Action: "s3:PutEncryptionConfiguration",
		Takeover: TakeTheirs, Restore: BeforeData, Cloned: true,
		Command: &Command{Words: switchWords, Short: "Show or set a bucket's default encryption",
			Long: "Show or set whether new data in a bucket is encrypted, whether it is written through S3, REST or\n" +
				"a mount. Existing data is not changed. The nodes must run with --encryption-key-file."}},
	field:  func(b *Bucket) *bool { return &b.Encryption },
	parse:  parseSwitch,
	format: formatSwitch,
	merge:  func(theirs, own bool) bool { return theirs || own },
	addTo:  func(change *api.BucketChange, on bool) { change.Encryption = &on },
	load:   func(s Stored) bool { return s.Control.Encrypts(s.Root) },
	send:   (*api.Client).SetEncryption,
	public: describedBy(func(d *api.Bucket) *bool { return &d.Encryption }),
	patch:  patchedBy(func(in api.BucketChange) *bool { return in.Encryption }, Node.SetEncryption),
}

var quota = &row[api.Quota]{
	Facts: Facts{Name: "quota", Title: "quota", PatchField: "quota", Takeover: TakeTheirs, Restore: AfterData,
		AdminOnly: "only an administrator can change a quota, because it also limits the bucket's owner"},
	field:    func(b *Bucket) *api.Quota { return &b.Quota },
	keep:     KeepFields[api.Quota],
	validate: checkQuota,
	addTo:    func(change *api.BucketChange, q api.Quota) { change.Quota = &q },
	load:     func(s Stored) api.Quota { return s.Quota },
	send:     (*api.Client).SetQuota,
	public: description[api.Quota]{
		get: func(d *api.Bucket) api.Quota { return *cmp.Or(d.Quota, new(api.Quota)) },
		set: func(d *api.Bucket, q api.Quota) {
			if q != (api.Quota{}) {
				d.Quota = &q
			}
		},
	},
	patch: patchedBy(func(in api.BucketChange) *api.Quota { return in.Quota }, func(n Node, ctx context.Context, bucket string, q api.Quota) error {
		if err := checkQuota(&q); err != nil {
			return err
		}
		return n.SetQuota(ctx, bucket, q)
	}),
}

func checkQuota(q *api.Quota) error {
	if min(q.Bytes, q.Files, q.SnapshotBytes) < 0 {
		return invalid("a quota cannot be negative: omit it, or give 0, for no limit")
	}
	return nil
}
