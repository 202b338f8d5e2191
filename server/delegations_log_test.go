package server

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// withTokens gives steps their idempotency tokens, and returns the context of their request.
func (h *restrictedHolder) withTokens(steps []api.Step) (first context.Context) {
	for i := range steps {
		ctx, token := h.user.Keep(api.WithHolder(h.t.Context(), &h.holder))
		h.t.Cleanup(token.Done)
		if steps[i].Seq, steps[i].Size = token.Seq(), len(steps[i].Content); i == 0 {
			first = ctx
		}
	}
	return first
}

func (h *restrictedHolder) applyLog(steps ...api.Step) (*api.LogApplied, error) {
	return h.user.ApplyLog(h.withTokens(steps), api.Log{Steps: steps})
}

func TestRestrictedUsersLogReachesOnlyItsOwnInodes(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "hers", "write")
		h.grant("ana", "also", "write")
		root, secretRoot := api.ID(h.roots["hers"]), api.ID(h.roots["secret"])
		victim, _, err := h.node.Create(t.Context(), h.roots["secret"], "file", replication.NewNode{Type: object.TypeRegular}, true)
		check(t, err)
		resp, err := h.applyLog(api.Step{Op: api.StepReserve, Dir: root})
		check(t, err)
		dir := api.ID(object.NewInodeID(resp.Runs[0].Partition, resp.Runs[0].Index, 1))
		file, secret, seen := dir+1, api.ID(victim.ID), resp.Runs[0].Index
		regular, one := &api.NewNode{Type: api.Type(object.TypeRegular)}, []api.Range{{Length: 1}}
		resp, err = h.applyLog(
			api.Step{Op: api.StepCreate, Dir: root, Name: "dir", Inode: dir, Node: &api.NewNode{Type: api.Type(object.TypeDirectory)}},
			api.Step{Op: api.StepCreate, Dir: dir, Name: "new", Inode: file, Node: regular},
			api.Step{Op: api.StepWrite, Dir: dir, Inode: file, Seen: seen, Ranges: one, Content: []byte("x")},
			api.Step{Op: api.StepRename, Dir: dir, Name: "new", NewDir: dir, NewName: "file", Inode: file, Seen: seen},
			api.Step{Op: api.StepSetAttr, Dir: dir, Inode: secret, Seen: victim.Change})
		if check(t, err); resp.Steps != 4 || len(resp.Attrs) != 3 {
			t.Fatalf("got %+v, want 4 steps and 3 inodes", resp)
		}

		for name, step := range map[string]api.Step{
			"write":       {Op: api.StepWrite, Inode: secret, Ranges: one, Content: []byte("x")},
			"setxattr":    {Op: api.StepSetXattr, Inode: secret, Name: "user.x"},
			"copy":        {Op: api.StepCopy, Inode: file, Source: secret, Ranges: one},
			"link":        {Op: api.StepLink, Inode: secret, Name: "link"},
			"unlink":      {Op: api.StepUnlink, Inode: secret, Name: "file"},
			"revise":      {Op: api.StepRevise, Inode: secret, Name: "file"},
			"rmdir":       {Op: api.StepRmdir, Inode: secretRoot, Name: "file"},
			"rename to":   {Op: api.StepRename, Inode: file, Name: "file", NewDir: secretRoot, NewName: "moved"},
			"rename over": {Op: api.StepRename, Inode: file, Name: "file", NewDir: dir, NewName: "moved", Over: secret},
			"create as":   {Op: api.StepCreate, Inode: secret, Name: "same", Part: secretRoot, Node: regular},
			"create in":   {Op: api.StepCreate, Inode: secret + 9, Name: "part", Part: secretRoot, Node: regular},
		} {
			step.Dir, step.Seen = dir, 1<<40
			if _, err := h.applyLog(step); !object.IsKind(err, object.KindStale) {
				t.Errorf("%s with an inode of another bucket returns %v", name, err)
			}
		}
		if _, err := h.applyLog(api.Step{Op: api.StepLink, Dir: api.ID(h.roots["also"]), Name: "link", Inode: file, Seen: seen}); !object.IsKind(err, object.KindCrossDevice) {
			t.Errorf("a link between buckets returns %v", err)
		}
		if _, err := h.applyLog(api.Step{Op: api.StepSetXattr, Dir: root, Inode: root, Name: "trusted.bucketdb.policy"}); !object.IsKind(err, object.KindPermission) {
			t.Errorf("setting a policy returns %v", err)
		}

		t.Log("a repeated request returns its first result, although its inodes are gone, and shows no other inode")
		steps := []api.Step{{Op: api.StepUnlink, Dir: dir, Name: "file", Inode: file, Seen: seen}, {Op: api.StepRmdir, Dir: root, Name: "dir", Inode: dir, Seen: seen}}
		ctx := h.withTokens(steps)
		for i := range 3 {
			if i == 2 {
				steps[0].Inode = secret
			}
			resp, err := h.user.ApplyLog(ctx, api.Log{Steps: steps})
			if check(t, err); resp.Steps != 2 {
				t.Errorf("%d steps were applied, want 2", resp.Steps)
			}
			for _, attr := range resp.Attrs {
				if attr == nil || api.ID(attr.ID) == secret {
					t.Errorf("the response has %+v", attr)
				}
			}
		}
	})
}

func TestLogTakesItsLargestBody(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "hers", "write")
		ctx := api.WithHolder(t.Context(), &h.holder)
		_, err := h.user.ApplyLog(ctx, api.Log{Padding: api.MaxLogBytes - 100})
		check(t, err)
		if _, err := h.user.ApplyLog(ctx, api.Log{Padding: api.MaxLogBytes}); !object.IsKind(err, object.KindTooLarge) {
			t.Errorf("a larger one returns %v", err)
		}
	})
}

// logWriter sends logs as a holder that has reserved inode IDs in the bucket "assets".
type logWriter struct {
	*fixture
	ctx       context.Context
	dir, next api.ID
}

func newLogWriter(f *fixture) *logWriter {
	f.putBytes("old", []byte("old"))
	dir, err := f.client.Resolve(f.t.Context(), "assets", "")
	check(f.t, err)
	w := &logWriter{fixture: f, dir: api.ID(dir.ID), ctx: api.WithHolder(f.t.Context(), &api.Holder{ID: strings.Repeat("a", 32)})}
	run := w.wantApplied(1, api.Step{Op: api.StepReserve, Dir: w.dir}).Runs[0]
	w.next = api.ID(object.NewInodeID(run.Partition, run.Index, 1))
	return w
}

func (w *logWriter) create(dir api.ID, name string, typ object.FileType, content []byte) api.Step {
	w.next++
	return api.Step{Op: api.StepCreate, Dir: dir, Name: api.Name(name), Inode: w.next,
		Node: &api.NewNode{Type: api.Type(typ), Mode: 0o755}, Size: len(content), Content: content}
}

func (w *logWriter) file(name string) api.Step {
	return w.create(w.dir, name, object.TypeRegular, []byte(name))
}

func (w *logWriter) send(steps []api.Step) (*api.LogApplied, error) {
	first := w.ctx
	for i := range steps {
		ctx, token := w.client.Keep(w.ctx)
		defer token.Done()
		if steps[i].Seq = token.Seq(); i == 0 {
			first = ctx
		}
	}
	return w.client.ApplyLog(first, api.Log{Steps: steps})
}

func (w *logWriter) wantApplied(want int, steps ...api.Step) *api.LogApplied {
	w.t.Helper()
	resp, err := w.send(steps)
	if check(w.t, err); resp.Steps != want {
		w.t.Fatalf("%d steps were applied, want %d", resp.Steps, want)
	}
	return resp
}

func (w *logWriter) wantRefused(kind object.Kind, steps ...api.Step) {
	w.t.Helper()
	if _, err := w.send(steps); !object.IsKind(err, kind) {
		w.t.Errorf("%+v: got %v, want kind %s", steps, err, kind)
	}
}

func TestLogRefusesBadInput(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		w := newLogWriter(newFixture(t, Options{}))
		for _, spoil := range []func(*api.Step){
			func(s *api.Step) { s.Op = "chmod" },
			func(s *api.Step) { s.Name = "a/b" },
			func(s *api.Step) { s.Dir = api.ID(object.RootInode) },
			func(s *api.Step) { s.Inode = 0 },
			func(s *api.Step) { s.Inode += 1000 },
			func(s *api.Step) { s.Node = nil },
			func(s *api.Step) { s.Node.Type = api.Type(object.TypeDirectory) },
			func(s *api.Step) { s.Size++ },
			func(s *api.Step) { s.Size-- },
			func(s *api.Step) { s.Attr.Meta = map[string]string{"owner": "me"} },
		} {
			step := w.file("f")
			spoil(&step)
			w.wantRefused(object.KindInvalid, step)
		}
		w.wantRefused(object.KindInvalid)
	})
}

func TestLogAppliesTheStepsBeforeOneThatWouldHideSnapshots(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		w := newLogWriter(newFixture(t, Options{}))
		_, err := w.client.CreateSnapshot(t.Context(), "assets", "s")
		check(t, err)
		first, hiding := w.file("first"), w.file(api.SnapshotsDir)
		w.wantApplied(1, first, hiding)
		w.wantRefused(object.KindReadOnly, hiding)
	})
}

// A mount of 0.4.0 keeps its queue only if the kind is one of an outage.
func TestBatchIsRefusedAsUnavailable(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		const batch = `{"calls":[{"op":"claim","dir":"1"}],"conditional":true}`
		resp := f.want(503, "POST", fmt.Sprint("/fs/delegations/batch?json=", len(batch)), batch, api.HeaderHolder+": "+strings.Repeat("a", 32))
		if resp.header.Get(api.HeaderError) != object.KindUnavailable.String() || !strings.Contains(string(resp.body), "0.5.0 or later") {
			t.Errorf("the response is %v, %s", resp.header, resp.body)
		}
	})
}

// With a claim it would queue calls that no node takes.
func TestMountOfRelease040GetsNoClaim(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		w := newLogWriter(newFixture(t, Options{}))
		for name, claim := range map[string]bool{"older": true, "newer": false} {
			in := api.DelegatedCreate{Node: api.NewNode{Type: api.Type(object.TypeRegular)}, Reserve: true, Claim: claim, Conditional: claim}
			made, err := w.client.CreateDelegated(w.ctx, object.InodeID(w.dir), name, in, nil)
			if check(t, err); made.Reserved == claim {
				t.Errorf("the %s mount gets %+v", name, made)
			}
		}
	})
}
