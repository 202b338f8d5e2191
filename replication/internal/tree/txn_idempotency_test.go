package tree_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/replication/internal/assert"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// patch is a PATCH by path as a server makes it: it looks the inode up first.
func patch(ctx context.Context, n *Node, key, data string) (*object.Inode, error) {
	o, err := n.Stat(ctx, "box", key)
	if err != nil {
		return nil, err
	}
	ino, _, err := n.Write(ctx, o.Inode.ID, 0, strings.NewReader(data), replication.WriteOptions{Size: int64(len(data)), Append: true})
	return ino, err
}

func TestRetriedChangeByPathFindsItsResultFirst(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		changes := map[string]func(ctx context.Context) (*object.Inode, error){
			"append": func(ctx context.Context) (*object.Inode, error) { return patch(ctx, n, "d/k", "+") },
			"setattr": func(ctx context.Context) (*object.Inode, error) {
				o, err := n.Stat(ctx, "box", "d/k")
				if err != nil {
					return nil, err
				}
				size := o.Inode.Size + 1
				return n.SetAttr(ctx, o.Inode.ID, replication.SetAttr{Size: &size})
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
				MustPut(t, n, "d/k", []byte("old"))
				first, second := Attempts(ctx)
				was, err := change(first)
				if err != nil {
					t.Fatal(name, err)
				}
				if err := n.Delete(ctx, "box", "d/k", replication.Conditions{}); err != nil {
					t.Fatal(err)
				}
				if replaced {
					MustPut(t, n, "d/k", []byte("new"))
				}
				now, err := change(second)
				if err != nil || now.ID != was.ID {
					t.Fatalf("%s, replaced %v: the retry came to %v, %v", name, replaced, now, err)
				}
				if replaced {
					o, err := n.Stat(ctx, "box", "d/k")
					if got := string(MustGet(t, n, "d/k")); err != nil || got != "new" || len(o.Inode.Xattrs) > 0 {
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
		n, ctx := NewNode(t)
		o := MustPut(t, n, "k", []byte("old"))
		first, second := Attempts(ctx)
		assert.Kind(t, n.RemoveXattr(first, o.Inode.ID, "user.x"), object.KindNoAttr)
		MustPut(t, n, "k", []byte("new"))
		_, err := n.Stat(second, "box", "k")
		assert.Kind(t, err, object.KindNoAttr)
	})
}

// The first attempt's entry is on its way to one partition while its retry
// resolves to another one: only one of them is applied.
func TestLateAttemptIsFenced(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		a, b := DirsApart(t, n)
		f, g := NewFile(t, n, a, "f", "f"), NewFile(t, n, b, "g", "g")
		_, second := Attempts(ctx)
		tok := n.Parts.MutationOf(second).LogToken()
		late := &namespace.Command{Token: tok, Splice: &namespace.Splice{Inode: f.ID, Append: true, Length: 1, Data: []byte("!"), Grow: true}}
		if _, _, err := n.Write(second, g.ID, 0, strings.NewReader("!"), replication.WriteOptions{Size: 1, Append: true}); err != nil {
			t.Fatal(err)
		}
		if r, err := n.Parts.Coord.Propose(ctx, a.Partition(), late); err != nil || !r.Fenced {
			t.Fatalf("the late entry came to %+v, %v", r, err)
		}
		if FileContent(t, n, f.ID) != "f" || FileContent(t, n, g.ID) != "g!" {
			t.Fatal(FileContent(t, n, f.ID), FileContent(t, n, g.ID))
		}
		// And the other way round: it was in time, and the retry finds its result.
		_, second = Attempts(ctx)
		late.Token = n.Parts.MutationOf(second).LogToken()
		if _, err := n.Parts.Coord.Propose(ctx, a.Partition(), late); err != nil {
			t.Fatal(err)
		}
		ino, _, err := n.Write(second, g.ID, 0, strings.NewReader("!"), replication.WriteOptions{Size: 1, Append: true})
		if err != nil || ino.ID != f.ID || FileContent(t, n, f.ID) != "f!" || FileContent(t, n, g.ID) != "g!" {
			t.Fatal(ino, err, FileContent(t, n, f.ID), FileContent(t, n, g.ID))
		}
		// Two retries at once, and a third when both are over.
		first, second := Attempts(ctx)
		done := make(chan error, 2)
		for _, id := range []object.InodeID{f.ID, g.ID} {
			go func() {
				_, _, err := n.Write(second, id, 0, strings.NewReader("?"), replication.WriteOptions{Size: 1, Append: true})
				done <- err
			}()
		}
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		if _, _, err := n.Write(first, f.ID, 0, strings.NewReader("?"), replication.WriteOptions{Size: 1, Append: true}); err != nil && !object.IsKind(err, object.KindConflict) {
			t.Error(err)
		}
		if got := FileContent(t, n, f.ID) + FileContent(t, n, g.ID); strings.Count(got, "?") != 1 {
			t.Fatal(got)
		}
	})
}

func TestRetriesWhoseSubjectIsGone(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		body := RandomBytes(1, 200000)
		src := MustPut(t, n, "src", body)
		dst := NewFile(t, n, Mkdirs(t, n), "dst", "")
		firstCopy, secondCopy := Attempts(ctx)
		copied, err := n.Copy(firstCopy, "box", "src", "box", "copy", replication.CopyOptions{})
		if err != nil {
			t.Fatal(err)
		}
		firstRange, secondRange := Attempts(ctx)
		_, length, err := n.CopyRange(firstRange, src.Inode.ID, 0, dst.ID, 0, 200000)
		if err != nil || length != 200000 {
			t.Fatal(length, err)
		}
		if err := n.Delete(ctx, "box", "src", replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		if o, err := n.Copy(secondCopy, "box", "src", "box", "copy", replication.CopyOptions{}); err != nil || o.Inode.ID != copied.Inode.ID {
			t.Fatal(o, err)
		}
		if _, again, err := n.CopyRange(secondRange, src.Inode.ID, 0, dst.ID, 0, 200000); err != nil || again != length {
			t.Fatal(again, err)
		}

		firstNew, secondNew := Attempts(ctx)
		up, err := n.CreateUpload(firstNew, "box", "d/m", replication.PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if again, err := n.CreateUpload(secondNew, "box", "d/m", replication.PutOptions{}); err != nil || !reflect.DeepEqual(again, up) {
			t.Fatal(again, up, err)
		}
		firstPart, secondPart := Attempts(ctx)
		p, err := n.PutPart(firstPart, "box", "d/m", up.ID, 1, bytes.NewReader(body), int64(len(body)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.CompleteUpload(ctx, "box", "d/m", up.ID, []replication.Part{p}, replication.Conditions{}); err != nil {
			t.Fatal(err)
		}
		again, err := n.PutPart(secondPart, "box", "d/m", up.ID, 1, bytes.NewReader(body), int64(len(body)))
		if err != nil || again.ETag != p.ETag || again.Number != 1 {
			t.Fatal(again, err)
		}
		if up, err = n.CreateUpload(ctx, "box", "d/m", replication.PutOptions{}); err != nil {
			t.Fatal(err)
		}
		firstEnd, secondEnd := Attempts(ctx)
		for _, c := range []context.Context{firstEnd, secondEnd} {
			if err := n.AbortUpload(c, "box", "d/m", up.ID); err != nil {
				t.Fatal(err)
			}
		}
		CheckAtRest(t, n)
	})
}

// A retry whose body cannot be stored (a disk that filled up meanwhile) still
// finds that the first attempt happened.
func TestRetryWithoutRoomFindsItsResult(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NewNode(t)
		MustPut(t, n, "log", []byte("old"))
		log, err := n.Resolve(ctx, "box", "log")
		if err != nil {
			t.Fatal(err)
		}
		for name, change := range map[string]func(ctx context.Context, body io.Reader) (*object.Inode, error){
			"append": func(ctx context.Context, body io.Reader) (*object.Inode, error) {
				ino, at, err := n.Write(ctx, log.ID, 0, body, replication.WriteOptions{Size: 3, Append: true})
				if err == nil && at != 3 {
					t.Errorf("it went to %d", at)
				}
				return ino, err
			},
			"put": func(ctx context.Context, body io.Reader) (*object.Inode, error) {
				o, err := n.Put(ctx, "box", "new", body, replication.PutOptions{Size: 3})
				return o.Inode, err
			},
			"create": func(ctx context.Context, body io.Reader) (*object.Inode, error) {
				root, err := n.Resolve(ctx, "box", "")
				if err != nil {
					return nil, err
				}
				return n.CreateWith(ctx, root.ID, "created", replication.NewNode{Mode: 0o644}, body, replication.WriteOptions{Size: 3})
			},
		} {
			full := object.Errorf(object.KindNoSpace, "the disk is full")
			first, second := Attempts(ctx)
			was, err := change(first, strings.NewReader("new"))
			if err != nil {
				t.Fatal(name, err)
			}
			is, err := change(second, iotest.ErrReader(full))
			if err != nil || is.ID != was.ID || is.Version != was.Version {
				t.Errorf("%s: the retry got %v, %v; the first attempt made %v", name, is, err, was)
			}
			_, unmade := Attempts(ctx) // nothing to be found: the error stays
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
		n, _ := NewNode(t)
		body := RandomBytes(7, 200_000)
		var late []byte
		at := object.PartitionID(0)
		puts := 0
		sender := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			cmd, err := namespace.DecodeCommand(entry)
			if err != nil {
				return nil, err
			}
			if cmd.Put == nil {
				return n.Parts.Coord.Access.Propose(ctx, id, entry)
			}
			if puts++; puts == 1 { // no answer to the first attempt; to the second: the directory has to be found anew
				late, at = slices.Clone(entry), id
				return &namespace.Result{Failed: true, Kind: object.KindStale, Message: "resolve anew", Again: true, Doubtful: true}, nil
			}
			return nil, object.Errorf(object.KindUnavailable, "nobody leads")
		}
		n.Parts.Coord.Hooks.Propose.Store(&sender)
		ctx := replication.WithToken(context.Background(), replication.Token{Session: types.RandomID(), Seq: 1})
		_, err := n.Put(ctx, "box", "late", bytes.NewReader(body), replication.PutOptions{Size: int64(len(body))})
		assert.Kind(t, err, object.KindTimeout)
		n.Parts.Coord.Hooks.Propose.Store(nil)
		if puts != 2 {
			t.Fatalf("%d entries", puts)
		}
		if r, err := n.Parts.Coord.Access.Propose(t.Context(), at, late); err != nil || r.Err() != nil {
			t.Fatal(r, err)
		}
		if got := MustGet(t, n, "late"); !bytes.Equal(got, body) {
			t.Errorf("%d bytes", len(got))
		}
	})
}

// TestEndedSessionIsFencedEverywhere: a session is being ended, and one partition does not
// know it yet, in which the first attempt is still on its way. Its retry is not told that
// the session has ended (that would mean: never) before that partition has said so, too.
func TestEndedSessionIsFencedEverywhere(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := LockNode(t)
		x, _ := DirsApart(t, n)
		f := NewFile(t, n, x, "f", "x").ID
		first, second := Attempts(t.Context())
		end := &namespace.Command{EndSessions: &namespace.EndSessions{Sessions: []object.UploadID{n.Parts.MutationOf(first).LogToken().Session}}}
		for id := range n.Parts.Coord.PartitionIDs(object.Control) {
			if id != f.Partition() {
				if _, err := n.Parts.Coord.Propose(t.Context(), id, end); err != nil {
					t.Fatal(err)
				}
			}
		}
		var late []byte
		var asked atomic.Int32
		all := make(chan struct{}) // the other partitions have answered
		send := n.Parts.Coord.Access.ProposeRepeatable
		slow := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			c, err := namespace.DecodeCommand(entry)
			switch {
			case err != nil:
				return nil, err
			case id != f.Partition():
				r, err := send(ctx, id, entry)
				if c.Fence != nil && int(asked.Add(1)) == len(n.Parts.Coord.Partitions())-1 {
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
			_, _, err := n.Write(ctx, f, 0, strings.NewReader("+"), replication.WriteOptions{Size: 1, Append: true})
			return err
		}
		n.Parts.Coord.Hooks.Propose.Store(&slow)
		assert.Kind(t, write(first), object.KindTimeout)
		assert.Kind(t, write(second), object.KindTimeout) // open
		n.Parts.Coord.Hooks.Propose.Store(nil)
		if late == nil {
			t.Fatal("the first attempt sent nothing")
		}
		// It is asked, and takes the fence: it is known now that nothing came, or will come, of it.
		assert.Kind(t, write(second), object.KindSessionEnded)
		if r, err := send(t.Context(), f.Partition(), late); err != nil || !r.Fenced {
			t.Fatalf("the late entry came to %+v, %v", r, err)
		}
		if got := FileContent(t, n, f); got != "x" {
			t.Fatal(got)
		}
	})
}

// TestLostAnswerWithoutAToken: the answer to an entry is lost, and the client (of S3, say) gave no token. The
// node proposes it again under one of its own, and tells what the first one came to: a PUT on the condition that
// nothing is there is not refused because of itself.
func TestLostAnswerWithoutAToken(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n := TwoNodes(t, func(_ int, cfg *Config) { cfg.Partitions, cfg.Logger = 4, nil })[0]
		WaitFor(t, "the first node to know the second", func() bool { return !n.Parts.Cluster.Alone() })
		lost := 0
		sender := func(ctx context.Context, id object.PartitionID, entry []byte) (*namespace.Result, error) {
			cmd, err := namespace.DecodeCommand(entry)
			if err != nil {
				return nil, err
			}
			r, err := n.Parts.Coord.Access.ProposeRepeatable(ctx, id, entry)
			if cmd.Put != nil && err == nil && cmd.Token != nil { // as ProposeRepeatable does where nobody answered
				lost++
				r, err = n.Parts.Coord.Access.ProposeRepeatable(ctx, id, entry)
			}
			return r, err
		}
		n.Parts.Coord.Hooks.Propose.Store(&sender)
		for i := range 3 {
			body := []byte(fmt.Sprint("x", i))
			o := replication.PutOptions{Size: int64(len(body)), Cond: replication.Conditions{IfNoneMatch: []string{"*"}}}
			if _, err := n.Put(t.Context(), "box", fmt.Sprint("k", i), bytes.NewReader(body), o); err != nil {
				t.Fatal(err)
			}
			if got := MustGet(t, n, fmt.Sprint("k", i)); !bytes.Equal(got, body) {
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

// once is a context with a token of its own.
func once(ctx context.Context) context.Context {
	return replication.WithToken(ctx, replication.Token{Session: types.RandomID(), Seq: 1})
}

func TestTokenIsTheMutationsNotItsParents(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		for _, parts := range []int{1, 8} {
			n, ctx := NodeOf(t, parts)
			for i := range 20 {
				key := fmt.Sprintf("d%d/e/y", i)
				o, err := n.Put(once(ctx), "box", key, strings.NewReader("hello"), replication.PutOptions{Size: 5})
				if err != nil || o.Inode == nil {
					t.Fatal(o, err)
				}
				if got := string(MustGet(t, n, key)); got != "hello" {
					t.Fatalf("%s is %q", key, got)
				}
			}
		}
	})
}

func TestTwoAttemptsOfOneTokenAtOnce(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := NodeOf(t, 4)
		a, b := DirsApart(t, n)
		f := NewFile(t, n, a, "f", "x")
		for i := range 20 {
			c := once(ctx)
			var wg sync.WaitGroup
			var dirs [2]*object.Inode
			for try := range 2 {
				wg.Go(func() {
					var err error
					if dirs[try], _, err = n.Create(c, a, fmt.Sprintf("d%d", i), replication.NewNode{Type: object.TypeDirectory, Mode: 0o755}, true); err != nil {
						t.Errorf("mkdir, attempt %d: %v", try, err)
					}
				})
			}
			wg.Wait()
			if dirs[0] == nil || dirs[1] == nil || dirs[0].ID != dirs[1].ID {
				t.Fatalf("two attempts made %v and %v", dirs[0], dirs[1])
			}
			c = once(ctx)
			for range 2 {
				wg.Go(func() {
					if _, err := n.Link(c, f.ID, b, fmt.Sprintf("l%d", i)); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
		}
		CheckAtRest(t, n) // link counts above all
	})
}
