package api

import (
	"encoding/json"
	"math"
	"net/http"
	"reflect"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/internal/cborpage"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

func TestListingsAreTheSameInBothEncodings(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		full := &object.Inode{ID: 0x0003000012345678, Type: object.TypeRegular, Mode: 0o7777, UID: 1, GID: 2, Nlink: 3, VersionLinks: 1, Size: 4, Blocks: 5,
			Room: new(int64(0)), RoomIn: 6, Keeps: true, WriteThrough: true, Atime: math.MinInt64, Mtime: math.MaxInt64, Ctime: 7, Btime: 8, Modified: 9,
			Version: 10, Change: 11, Inline: true, Target: "\xfe", Rdev: 12, Parent: 13, Implicit: true, ContentType: "text/plain",
			ETagValue: "tag", SHA256: []byte{1, 2}, Meta: map[string]string{"k": "ü"}, Xattrs: map[string][]byte{"user.\xff": {0}}}
		want := []object.DirEntry{
			{Dentry: object.Dentry{Name: "\xffname", Inode: full.ID, Type: full.Type}, Attr: full, Plain: true},
			{Dentry: object.Dentry{Name: "dir", Inode: 1, Type: object.TypeDirectory}},
		}
		page := DirPage{Cursor: "\xffnext"}
		for _, e := range want {
			page.Entries = append(page.Entries, DirEntry{Name(e.Name), ID(e.Inode), Type(e.Type), Inode{e.Attr}.Record(), e.Plain})
		}
		list := func(mediaType string, body []byte) ([]object.DirEntry, string, error) {
			return newTestClient(t, func(w http.ResponseWriter, r *http.Request) {
				if got := r.Header.Get("Accept"); got != "application/cbor, application/json" {
					t.Errorf("Accept is %q", got)
				}
				w.Header().Set("Content-Type", mediaType)
				w.Write(body)
			}).ReadDir(t.Context(), 1, "", 0, true)
		}
		for mediaType, marshal := range map[string]func(any) ([]byte, error){"application/json": json.Marshal, cborpage.MediaType: cborpage.Marshal} {
			raw, err := marshal(page)
			if err != nil {
				t.Fatal(err)
			}
			if got, next, err := list(mediaType, raw); err != nil || next != string(page.Cursor) || !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %+v and cursor %q, %v", mediaType, got, next, err)
			}
			if _, _, err := list(mediaType, raw[:len(raw)/2]); !object.IsKind(err, object.KindInternal) {
				t.Errorf("%s: half a page: %v", mediaType, err)
			}
		}
	})
}
