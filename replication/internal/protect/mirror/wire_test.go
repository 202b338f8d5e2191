package mirror

import (
	"crypto/sha256"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// FuzzRequest checks that an operation that passes the check has what the target relies on.
func FuzzRequest(f *testing.F) {
	c := newCodec()
	seed, err := c.enc.Marshal(request{Version: wireVersion, Source: "a/1", Apply: &applyRequest{Done: position{Phase: phaseFiles}, Ops: []op{
		{Key: "d/f", Open: openNew, Finish: true, Attr: &attributes{Type: object.TypeRegular, Size: 1}, Pieces: []piece{{Length: 1, Data: []byte{1}, SHA256: make([]byte, 32)}}},
		{Key: "hole", Open: openNew, Finish: true, Attr: &attributes{Type: object.TypeRegular}, Pieces: []piece{{Length: 1}}},
		{Key: "d/"}}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	z, err := c.compress()
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, plain []byte) {
		req, err := decode[request](c, z.EncodeAll(plain, nil))
		if err != nil || req.Apply == nil {
			return
		}
		for _, o := range req.Apply.Ops {
			if o.check(req.Apply.Done.Phase) != nil {
				continue
			}
			isFile := o.writesFile(req.Apply.Done.Phase)
			if strings.Contains(o.Key, "\x00") && !isVersionKey(o.Key) || isFile && o.Open != openAgain && o.Attr == nil {
				t.Fatalf("the check has passed %+v", o)
			}
			if !isFile {
				continue
			}
			if whole, ok := o.wholeContent(); ok && whole != nil && len(whole.SHA256) != sha256.Size {
				t.Fatalf("%+v is whole without a checksum", o)
			}
		}
	})
}

// Two sites upgrade one after the other. Names are any bytes.
func TestMessagesOfVersion1AreStillRead(t *testing.T) {
	c, one, two := newCodec(), object.TxID{1}, object.TxID{2}
	attr := &attributes{Type: object.TypeSymlink, Mode: 1, UID: 2, GID: 3, Size: 4, Atime: 5, Mtime: 6, Btime: 7, Modified: 8, Moved: 9, Target: "\xfe", Rdev: 10,
		Implicit: true, ContentType: "text/x", ETag: "etag", SHA256: []byte{11}, Meta: map[string]string{"k": "v"}, Xattrs: map[string][]byte{"\xfd": {0}}, Encrypted: true}
	checkFixture(t, c, "testdata/request-1", &request{Version: 1, Source: "cluster/1",
		Attach: &attachRequest{Base: one, Every: time.Minute, Encrypted: true},
		Begin:  &beginRequest{Base: one, Point: two, Growth: namespace.Usage{Bytes: -1, Inodes: 2}, Encrypted: true},
		Apply: &applyRequest{Generation: 3, Done: position{Phase: phaseFiles, Key: "a", Offset: 4}, Ops: []op{{Key: "\xff\n", Stashed: 5, Attr: attr, Open: openCopy,
			Shared: "b", Pieces: []piece{{Offset: 6, Length: 1, Data: []byte{7}, SHA256: []byte{8}}}, Finish: true}}},
		Commit: &commitRequest{Point: two, Generation: 3, Age: time.Second, Every: time.Minute, Demoted: true},
		Verify: &verifyRequest{Point: one, From: "c"}})
	checkFixture(t, c, "testdata/response-1", &response{Promoted: true, Base: one, Next: two, Done: position{Phase: phaseDirs}, Generation: 3, More: true})
	checkFixture(t, c, "testdata/site-request-1", &siteRequest{Version: 1, Cluster: [16]byte{5}, Configuration: []byte{1},
		Confirm: &confirmRequest{Bases: map[object.InodeID]object.TxID{2: one, 3: {}}, Age: time.Second},
		Offer:   &offer{Bucket: 4, Name: "work", Points: []object.TxID{one, two}, Every: time.Minute, Encrypted: true}})
	checkFixture(t, c, "testdata/site-response-1", &siteResponse{Promoted: true, Receipt: []byte{1}, Unconfirmed: map[object.InodeID]bool{2: true, 3: false}, Name: "work-2", Base: one, Age: time.Hour})
}

func checkFixture[T message](t *testing.T, c *codec, path string, want *T) {
	t.Helper()
	message, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decode[T](c, message); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, %v", path, got, err)
	}
}
