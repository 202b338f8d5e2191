package nodetest

import (
	"bytes"
	"context"
	"crypto/md5"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// MustPut stores an object.
func MustPut(t testing.TB, n *Node, key string, body []byte) (o replication.Object) {
	t.Helper()
	MustChange(t, n, func(ctx context.Context) (err error) {
		o, err = n.Put(ctx, "box", key, bytes.NewReader(body), replication.PutOptions{Size: int64(len(body))})
		return err
	})
	return o
}

// MustGet returns an object's content.
func MustGet(t testing.TB, n *Node, key string) []byte {
	t.Helper()
	r, err := n.OpenObject(context.Background(), "box", key)
	if err != nil {
		t.Fatalf("get %s: %v", key, err)
	}
	defer r.Close()
	return ReadAll(t, r)
}

// ReadAll returns a reader's whole content.
func ReadAll(t testing.TB, r *replication.Reader) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := r.WriteRange(context.Background(), &b, 0, r.Inode().Size); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// RandomBytes returns the same n bytes for the same seed.
func RandomBytes(seed int64, n int) []byte {
	return testrand.Bytes(uint64(seed), n)
}

// ListKeys returns the keys of all pages. A common prefix ends with "*".
func ListKeys(t testing.TB, n *Node, o replication.ListOptions) (list []string) {
	t.Helper()
	for {
		page, err := n.List(context.Background(), "box", o)
		if err != nil {
			t.Fatal(err)
		}
		var part []string
		for _, ob := range page.Objects {
			part = append(part, ob.Key)
		}
		for _, p := range page.Prefixes {
			part = append(part, p+"*")
		}
		list = append(list, part...)
		if page.Next == "" {
			return list
		}
		o.After = page.Next
	}
}

// Resized truncates b, or extends it with zeros.
func Resized(b []byte, n int) []byte {
	if n <= len(b) {
		return b[:n:n]
	}
	return append(b[:len(b):len(b)], make([]byte, n-len(b))...)
}

// ErrReader fails every read with Err.
type ErrReader struct{ Err error }

func (r ErrReader) Read([]byte) (int, error) { return 0, r.Err }

// MD5Hex returns the ETag of a body.
func MD5Hex(b []byte) string { return fmt.Sprintf("%x", md5.Sum(b)) }

// StatKey returns an object's inode.
func StatKey(t *testing.T, n *Node, key string) *object.Inode {
	t.Helper()
	o, err := n.Stat(t.Context(), "box", key)
	Must(t, err)
	return o.Inode
}

// PutWith stores an object with options.
func PutWith(t *testing.T, n *Node, key, body string, o replication.PutOptions) *object.Inode {
	t.Helper()
	o.Size = int64(len(body))
	obj, err := n.Put(t.Context(), "box", key, strings.NewReader(body), o)
	Must(t, err)
	return obj.Inode
}

// SizeAt returns the size of an object in "box", or -1 if there is none.
func SizeAt(t *testing.T, n *Node, key string) (size int64) {
	t.Helper()
	Eventually(t, "a read", func() error {
		o, err := n.Stat(t.Context(), "box", key)
		if size = -1; err == nil {
			size = o.Inode.Size
		}
		return types.IgnoreNotFound(err)
	})
	return size
}

// WantContent compares an object's content.
func WantContent(t *testing.T, n *Node, key string, want []byte) {
	t.Helper()
	if got := MustGet(t, n, key); !bytes.Equal(got, want) {
		t.Errorf("%s has %d bytes, or others than the %d that were stored", key, len(got), len(want))
	}
}

// WantKeys compares all keys, joined by spaces.
func WantKeys(t *testing.T, n *Node, want string) {
	t.Helper()
	if got := strings.Join(ListKeys(t, n, replication.ListOptions{}), " "); got != want {
		t.Errorf("the keys are %q, want %q", got, want)
	}
}

// PutSize stores an object of zeros.
func PutSize(n *Node, ctx context.Context, bucket, key string, size int) error {
	_, err := n.Put(ctx, bucket, key, bytes.NewReader(make([]byte, size)), replication.PutOptions{Size: int64(size)})
	return err
}

// MultipartUpload is an upload in the bucket "box".
type MultipartUpload struct {
	t *testing.T
	replication.Upload
}

// Put sends a part without announcing its size, so that only the commit can refuse it.
func (u MultipartUpload) Put(n *Node, number, size int) error {
	_, err := n.PutPart(u.t.Context(), "box", u.Key, u.ID, number, bytes.NewReader(make([]byte, size)), -1)
	return err
}

// Abort ends the upload without an object.
func (u MultipartUpload) Abort(n *Node) error {
	return n.AbortUpload(u.t.Context(), "box", u.Key, u.ID)
}

// BeginUpload starts a multipart upload.
func BeginUpload(t *testing.T, n *Node, key string) MultipartUpload {
	t.Helper()
	u, err := n.CreateUpload(t.Context(), "box", key, replication.PutOptions{})
	Must(t, err)
	return MultipartUpload{t, u}
}

// objects are what a test wrote, by key.
type ObjectSet map[string]string

// Put stores an object, and adds it to the set.
func (o ObjectSet) Put(t testing.TB, n *Node, key string, size int) {
	t.Helper()
	b := strings.Repeat(key+"|", size/len(key)+1)[:size]
	if _, err := n.Put(t.Context(), "box", key, strings.NewReader(b), replication.PutOptions{Size: int64(size)}); err != nil {
		t.Fatalf("%s at %s: %v", key, n.Config.NodeID, err)
	}
	o[key] = b
}

// Check reads each object through n, and compares it.
func (o ObjectSet) Check(t testing.TB, n *Node) {
	t.Helper()
	for key, want := range o {
		r, err := n.OpenObject(t.Context(), "box", key)
		if err != nil {
			t.Fatalf("%s at %s: %v", key, n.Config.NodeID, err)
		}
		var b bytes.Buffer
		err = r.WriteRange(t.Context(), &b, 0, r.Inode().Size)
		r.Close()
		if err != nil || b.String() != want {
			t.Fatalf("%s at %s has %d bytes of %d, or others: %v", key, n.Config.NodeID, b.Len(), len(want), err)
		}
	}
}
