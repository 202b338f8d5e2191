package replication

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// attempts are the contexts of a mutation's first and second attempt.
func attempts(ctx context.Context) (first, second context.Context) {
	t := Token{Session: types.RandomID(), Seq: 1}
	first = WithToken(ctx, t)
	t.Retry = true
	return first, WithToken(ctx, t)
}

// patch is a PATCH by path as a server makes it: it looks the inode up first.
func patch(ctx context.Context, n *Node, key, data string) (*object.Inode, error) {
	o, err := n.Stat(ctx, "box", key)
	if err != nil {
		return nil, err
	}
	ino, _, err := n.Write(ctx, o.Inode.ID, 0, strings.NewReader(data), WriteOptions{Size: int64(len(data)), Append: true})
	return ino, err
}

func TestRetriedChangeByPathFindsItsResultFirst(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		changes := map[string]func(ctx context.Context) (*object.Inode, error){
			"append": func(ctx context.Context) (*object.Inode, error) { return patch(ctx, n, "d/k", "+") },
			"setattr": func(ctx context.Context) (*object.Inode, error) {
				o, err := n.Stat(ctx, "box", "d/k")
				if err != nil {
					return nil, err
				}
				size := o.Inode.Size + 1
				return n.SetAttr(ctx, o.Inode.ID, SetAttr{Size: &size})
			},
			"xattr": func(ctx context.Context) (*object.Inode, error) {
				o, err := n.Stat(ctx, "box", "d/k")
				if err != nil {
					return nil, err
				}
				return o.Inode, n.SetXattr(ctx, o.Inode.ID, "user.x", []byte("x"), true, false)
			},
		}
		for name, change := range changes {
			for _, replaced := range []bool{false, true} {
				mustPut(t, n, "d/k", []byte("old"))
				first, second := attempts(ctx)
				was, err := change(first)
				if err != nil {
					t.Fatal(name, err)
				}
				if err := n.Delete(ctx, "box", "d/k", Conditions{}); err != nil {
					t.Fatal(err)
				}
				if replaced {
					mustPut(t, n, "d/k", []byte("new"))
				}
				now, err := change(second)
				if err != nil || now.ID != was.ID {
					t.Fatalf("%s, replaced %v: the retry came to %v, %v", name, replaced, now, err)
				}
				if replaced {
					o, err := n.Stat(ctx, "box", "d/k")
					if got := string(mustGet(t, n, "d/k")); err != nil || got != "new" || len(o.Inode.Xattrs) > 0 {
						t.Fatalf("%s: the retry changed another object: %q, %v", name, got, err)
					}
				}
			}
		}
	})
}

// A failure is a result too: it is kept whatever the path leads to by now.
func TestRetriedChangeByPathKeepsItsRefusal(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		o := mustPut(t, n, "k", []byte("old"))
		first, second := attempts(ctx)
		assert.Kind(t, n.RemoveXattr(first, o.Inode.ID, "user.x"), object.KindNoAttr)
		mustPut(t, n, "k", []byte("new"))
		_, err := n.Stat(second, "box", "k")
		assert.Kind(t, err, object.KindNoAttr)
	})
}

// The first attempt's entry is on its way to one partition while its retry
// resolves to another one: only one of them is applied.
func TestLateAttemptIsFenced(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		a, b := apart(t, n)
		f, g := newFile(t, n, a, "f", "f"), newFile(t, n, b, "g", "g")
		_, second := attempts(ctx)
		tok := mutationOf(second).LogToken()
		late := &namespace.Command{Token: tok, Splice: &namespace.Splice{Inode: f.ID, Append: true, Length: 1, Data: []byte("!"), Grow: true}}
		if _, _, err := n.Write(second, g.ID, 0, strings.NewReader("!"), WriteOptions{Size: 1, Append: true}); err != nil {
			t.Fatal(err)
		}
		if r, err := n.coord.Propose(ctx, a.Partition(), late); err != nil || !r.Fenced {
			t.Fatalf("the late entry came to %+v, %v", r, err)
		}
		if fileContent(t, n, f.ID) != "f" || fileContent(t, n, g.ID) != "g!" {
			t.Fatal(fileContent(t, n, f.ID), fileContent(t, n, g.ID))
		}
		// And the other way round: it was in time, and the retry finds its result.
		_, second = attempts(ctx)
		late.Token = mutationOf(second).LogToken()
		if _, err := n.coord.Propose(ctx, a.Partition(), late); err != nil {
			t.Fatal(err)
		}
		ino, _, err := n.Write(second, g.ID, 0, strings.NewReader("!"), WriteOptions{Size: 1, Append: true})
		if err != nil || ino.ID != f.ID || fileContent(t, n, f.ID) != "f!" || fileContent(t, n, g.ID) != "g!" {
			t.Fatal(ino, err, fileContent(t, n, f.ID), fileContent(t, n, g.ID))
		}
		// Two retries at once, and a third when both are over.
		first, second := attempts(ctx)
		done := make(chan error, 2)
		for _, id := range []object.InodeID{f.ID, g.ID} {
			go func() {
				_, _, err := n.Write(second, id, 0, strings.NewReader("?"), WriteOptions{Size: 1, Append: true})
				done <- err
			}()
		}
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if _, _, err := n.Write(first, f.ID, 0, strings.NewReader("?"), WriteOptions{Size: 1, Append: true}); err != nil && !object.IsKind(err, object.KindConflict) {
			t.Error(err)
		}
		if got := fileContent(t, n, f.ID) + fileContent(t, n, g.ID); strings.Count(got, "?") != 1 {
			t.Fatal(got)
		}
	})
}

func TestRetriesWhoseSubjectIsGone(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		body := randomBytes(1, 200000)
		src := mustPut(t, n, "src", body)
		dst := newFile(t, n, mkdirs(t, n), "dst", "")
		firstCopy, secondCopy := attempts(ctx)
		copied, err := n.Copy(firstCopy, "box", "src", "box", "copy", CopyOptions{})
		if err != nil {
			t.Fatal(err)
		}
		firstRange, secondRange := attempts(ctx)
		_, length, err := n.CopyRange(firstRange, src.Inode.ID, 0, dst.ID, 0, 200000)
		if err != nil || length != 200000 {
			t.Fatal(length, err)
		}
		if err := n.Delete(ctx, "box", "src", Conditions{}); err != nil {
			t.Fatal(err)
		}
		if o, err := n.Copy(secondCopy, "box", "src", "box", "copy", CopyOptions{}); err != nil || o.Inode.ID != copied.Inode.ID {
			t.Fatal(o, err)
		}
		if _, again, err := n.CopyRange(secondRange, src.Inode.ID, 0, dst.ID, 0, 200000); err != nil || again != length {
			t.Fatal(again, err)
		}

		firstNew, secondNew := attempts(ctx)
		up, err := n.CreateUpload(firstNew, "box", "d/m", PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if again, err := n.CreateUpload(secondNew, "box", "d/m", PutOptions{}); err != nil || !reflect.DeepEqual(again, up) {
			t.Fatal(again, up, err)
		}
		firstPart, secondPart := attempts(ctx)
		p, err := n.PutPart(firstPart, "box", "d/m", up.ID, 1, bytes.NewReader(body), int64(len(body)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.CompleteUpload(ctx, "box", "d/m", up.ID, []Part{p}, Conditions{}); err != nil {
			t.Fatal(err)
		}
		again, err := n.PutPart(secondPart, "box", "d/m", up.ID, 1, bytes.NewReader(body), int64(len(body)))
		if err != nil || again.ETag != p.ETag || again.Number != 1 {
			t.Fatal(again, err)
		}
		if up, err = n.CreateUpload(ctx, "box", "d/m", PutOptions{}); err != nil {
			t.Fatal(err)
		}
		firstEnd, secondEnd := attempts(ctx)
		for _, c := range []context.Context{firstEnd, secondEnd} {
			if err := n.AbortUpload(c, "box", "d/m", up.ID); err != nil {
				t.Fatal(err)
			}
		}
		checkAtRest(t, n)
	})
}

// A retry whose body cannot be stored (a disk that filled up meanwhile) still
// finds that the first attempt happened.
func TestRetryWithoutRoomFindsItsResult(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := newNode(t)
		mustPut(t, n, "log", []byte("old"))
		log, err := n.Resolve(ctx, "box", "log")
		if err != nil {
			t.Fatal(err)
		}
		for name, change := range map[string]func(ctx context.Context, body io.Reader) (*object.Inode, error){
			"append": func(ctx context.Context, body io.Reader) (*object.Inode, error) {
				ino, at, err := n.Write(ctx, log.ID, 0, body, WriteOptions{Size: 3, Append: true})
				if err == nil && at != 3 {
					t.Errorf("it went to %d", at)
				}
				return ino, err
			},
			"put": func(ctx context.Context, body io.Reader) (*object.Inode, error) {
				o, err := n.Put(ctx, "box", "new", body, PutOptions{Size: 3})
				return o.Inode, err
			},
			"create": func(ctx context.Context, body io.Reader) (*object.Inode, error) {
				root, err := n.Resolve(ctx, "box", "")
				if err != nil {
					return nil, err
				}
				return n.CreateWith(ctx, root.ID, "created", NewNode{Mode: 0o644}, body, WriteOptions{Size: 3})
			},
		} {
			full := object.Errorf(object.KindNoSpace, "the disk is full")
			first, second := attempts(ctx)
			was, err := change(first, strings.NewReader("new"))
			if err != nil {
				t.Fatal(name, err)
			}
			is, err := change(second, iotest.ErrReader(full))
			if err != nil || is.ID != was.ID || is.Version != was.Version {
				t.Errorf("%s: the retry got %v, %v; the first attempt made %v", name, is, err, was)
			}
			_, unmade := attempts(ctx) // nothing to be found: the error stays
			if _, err := change(unmade, iotest.ErrReader(full)); !object.IsKind(err, object.KindNoSpace) {
				t.Errorf("%s, which did not happen: %v", name, err)
			}
		}
	})
}

// TestDoubtOutlivesLaterRefusals: an entry of unknown outcome may come late, whatever its
// change came to afterwards: that is not told as certain, and what the entry names stays.
func TestDoubtOutlivesLaterRefusals(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, _ := newNode(t)
		body := randomBytes(7, 200_000)
		var late []byte
		at := object.PartitionID(0)
		puts := 0
		sender := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			cmd, err := namespace.DecodeCommand(entry)
			if err != nil {
				return nil, err
			}
			if cmd.Put == nil {
				return n.coord.Access.Propose(ctx, id, entry)
			}
			if puts++; puts == 1 { // no answer to the first attempt; to the second: the directory has to be found anew
				late, at = slices.Clone(entry), id
				return &namespace.Result{Failed: true, Kind: object.KindStale, Message: "resolve anew", Again: true, Doubtful: true}, nil
			}
			return nil, object.Errorf(object.KindUnavailable, "nobody leads")
		}
		n.coord.Hooks.Propose.Store(&sender)
		ctx := WithToken(context.Background(), Token{Session: types.RandomID(), Seq: 1})
		_, err := n.Put(ctx, "box", "late", bytes.NewReader(body), PutOptions{Size: int64(len(body))})
		assert.Kind(t, err, object.KindTimeout)
		n.coord.Hooks.Propose.Store(nil)
		if puts != 2 {
			t.Fatalf("%d entries", puts)
		}
		if r, err := n.coord.Access.Propose(t.Context(), at, late); err != nil || r.Err() != nil {
			t.Fatal(r, err)
		}
		if got := mustGet(t, n, "late"); !bytes.Equal(got, body) {
			t.Errorf("%d bytes", len(got))
		}
	})
}

// TestEndedSessionIsFencedEverywhere: a session is being ended, and one partition does not
// know it yet, in which the first attempt is still on its way. Its retry is not told that
// the session has ended (that would mean: never) before that partition has said so, too.
func TestEndedSessionIsFencedEverywhere(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := lockNode(t)
		x, _ := apart(t, n)
		f := newFile(t, n, x, "f", "x").ID
		first, second := attempts(t.Context())
		end := &namespace.Command{EndSessions: &namespace.EndSessions{Sessions: []object.UploadID{mutationOf(first).LogToken().Session}}}
		for id := range n.coord.PartitionIDs(object.Control) {
			if id != f.Partition() {
				if _, err := n.coord.Propose(t.Context(), id, end); err != nil {
					t.Fatal(err)
				}
			}
		}
		var late []byte
		var asked atomic.Int32
		all := make(chan struct{}) // the other partitions have answered
		send := n.coord.Access.ProposeRepeatable
		slow := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			c, err := namespace.DecodeCommand(entry)
			switch {
			case err != nil:
				return nil, err
			case id != f.Partition():
				r, err := send(ctx, id, entry)
				if c.Fence != nil && int(asked.Add(1)) == len(n.coord.Partitions())-1 {
					close(all)
				}
				return r, err
			case c.Splice != nil:
				late = entry
			case c.Fence != nil:
				select {
				case <-all:
				case <-ctx.Done():
				}
			}
			return nil, object.Errorf(object.KindTimeout, "unknown")
		}
		write := func(ctx context.Context) error {
			_, _, err := n.Write(ctx, f, 0, strings.NewReader("+"), WriteOptions{Size: 1, Append: true})
			return err
		}
		n.coord.Hooks.Propose.Store(&slow)
		assert.Kind(t, write(first), object.KindTimeout)
		assert.Kind(t, write(second), object.KindTimeout) // open
		n.coord.Hooks.Propose.Store(nil)
		if late == nil {
			t.Fatal("the first attempt sent nothing")
		}
		// It is asked, and takes the fence: it is known now that nothing came, or will come, of it.
		assert.Kind(t, write(second), object.KindSessionEnded)
		if r, err := send(t.Context(), f.Partition(), late); err != nil || !r.Fenced {
			t.Fatalf("the late entry came to %+v, %v", r, err)
		}
		if got := fileContent(t, n, f); got != "x" {
			t.Fatal(got)
		}
	})
}

// TestLostAnswerWithoutAToken: the answer to an entry is lost, and the client (of S3, say) gave no token. The
// node proposes it again under one of its own, and tells what the first one came to: a PUT on the condition that
// nothing is there is not refused because of itself.
func TestLostAnswerWithoutAToken(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := twoNodes(t, func(_ int, cfg *Config) { cfg.Partitions, cfg.Logger = 4, nil })[0]
		waitFor(t, "the first node to know the second", func() bool { return !n.cluster.Alone() })
		lost := 0
		sender := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			cmd, err := namespace.DecodeCommand(entry)
			if err != nil {
				return nil, err
			}
			r, err := n.coord.Access.ProposeRepeatable(ctx, id, entry)
			if cmd.Put != nil && err == nil && cmd.Token != nil { // as ProposeRepeatable does where nobody answered
				lost++
				r, err = n.coord.Access.ProposeRepeatable(ctx, id, entry)
			}
			return r, err
		}
		n.coord.Hooks.Propose.Store(&sender)
		for i := range 3 {
			body := []byte(fmt.Sprint("x", i))
			o := PutOptions{Size: int64(len(body)), Cond: Conditions{IfNoneMatch: []string{"*"}}}
			if _, err := n.Put(t.Context(), "box", fmt.Sprint("k", i), bytes.NewReader(body), o); err != nil {
				t.Fatal(err)
			}
			if got := mustGet(t, n, fmt.Sprint("k", i)); !bytes.Equal(got, body) {
				t.Errorf("%q", got)
			}
			_, err := n.Put(t.Context(), "box", fmt.Sprint("k", i), bytes.NewReader(body), o)
			assert.Kind(t, err, object.KindPrecondition)
		}
		if lost < 6 {
			t.Errorf("%d entries had a token", lost)
		}
	})
}
