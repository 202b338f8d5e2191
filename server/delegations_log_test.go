package server

import (
	"context"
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
