package s3import

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/testnode"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestImportWithoutHistoryStoresNoPlaintextUnasked(t *testing.T) {
	f := newStore(t, testnode.Encrypting(t), "")
	f.put("open", "plain")
	f.put("sealed", "secret").header[headerEncrypted] = "AES256"
	const named = "missing: sealed: it is encrypted at the source"
	f.fails(named, withoutHistory, dryRun)
	f.fails(named, withoutHistory)
	f.has("open", "plain")
	f.has("sealed", "")

	f.completes("1 objects copied", withoutHistory, skipping("encryption"))
	f.fails("missing: sealed: its earlier copy is plaintext", withoutHistory)

	for _, on := range []bool{true, false} { // the copy is replaced, and then stays
		_, err := f.Client.SetEncryption(t.Context(), f.bucket, on)
		f.Check(err)
		f.completes("", withoutHistory)
		if !f.entries("sealed")[0].Encrypted {
			t.Error("the copy is still plaintext")
		}
	}
}

func TestOwnerImportsTheRestIfTheNodesHaveNoKeys(t *testing.T) {
	f := newStore(t, testnode.Guarded(t), "")
	f.put("a-sealed", "secret").header[headerEncrypted] = "AES256"
	f.put("open", "plain")
	f.Node = f.asUser("", api.Limits{})
	f.fails("missing: a-sealed: it is encrypted at the source", func(o *Options) { o.Jobs = 1 })
	f.has("open", "plain")
	f.has("a-sealed", "")
}
