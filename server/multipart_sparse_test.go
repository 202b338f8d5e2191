package server

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestSparseUploadPlacesItsRanges(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		keys := filepath.Join(t.TempDir(), "keys")
		check(t, os.WriteFile(keys, []byte("one:"+strings.Repeat("A", 43)+"=\n"), 0o600))
		f, random := newFixture(t, Options{}, func(c *replication.Config) { c.EncryptionKeyFile = keys }), rand.New(rand.NewPCG(1, 2))
		_, err := f.client.SetVersioning(t.Context(), "assets", true)
		check(t, err)
		for _, encrypted := range []bool{false, true} {
			_, err := f.client.SetEncryption(t.Context(), "assets", encrypted)
			check(t, err)
			// There are more ranges than one log entry takes, and they straddle chunks and parts.
			file, want := api.SparseFile{Size: 1 << 20}, make([]byte, 1<<20)
			var packed []byte
			for i := range int64(600) {
				data := noise(random, 1+random.Int64N(1000))
				file.Data, packed = append(file.Data, api.DataRange{Offset: i * 1500, Length: int64(len(data))}), append(packed, data...)
				copy(want[i*1500:], data)
			}
			up, err := f.client.CreateUpload(t.Context(), "assets", "image", api.PutOptions{})
			check(t, err)
			for i, part := range [][]byte{packed[:200_000], packed[200_000:205_000], packed[205_000:]} {
				p, err := f.client.PutPart(t.Context(), "assets", "image", up.ID, i+1, bytes.NewReader(part), 0)
				check(t, err)
				file.Parts = append(file.Parts, p)
			}
			n := int64(len(packed))
			for _, bad := range [][]api.DataRange{
				nil, {{Length: n - 1}}, {{Length: n + 1}}, {{Offset: -1, Length: n}}, {{Offset: file.Size - 1, Length: n}},
				{{Offset: 10, Length: 1}, {Offset: 10, Length: n - 1}}, {{Length: n + 1}, {Offset: n + 1, Length: -1}},
			} {
				_, err := f.client.CompleteSparseUpload(t.Context(), "assets", "image", up.ID, api.SparseFile{Parts: file.Parts, Size: file.Size, Data: bad}, api.Conditions{})
				if !object.IsKind(err, object.KindInvalid) {
					t.Errorf("the ranges %v: %v", bad, err)
				}
			}
			obj, err := f.client.CompleteSparseUpload(t.Context(), "assets", "image", up.ID, file, api.Conditions{})
			check(t, err)
			f.wantContent(object.InodeID(obj.Inode), want)
			if attr, err := f.client.GetAttr(t.Context(), object.InodeID(obj.Inode)); err != nil || attr.Blocks != n {
				t.Errorf("%+v, %v; want %d allocated bytes", attr, err, n)
			}
		}
	})
}
