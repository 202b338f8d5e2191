package server

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// file puts one, and returns its inode ID.
func (h *restrictedHolder) file(bucket string) api.ID {
	o, err := h.client.Put(h.t.Context(), bucket, "file", strings.NewReader("text"), api.PutOptions{})
	check(h.t, err)
	return api.ID(o.Inode)
}

func (h *restrictedHolder) context() context.Context { return api.WithHolder(h.t.Context(), &h.holder) }

func TestClaimReachesOnlyWhatTheUserMayChange(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "hers", "write")
		_, err := h.client.SetVersioning(t.Context(), "hers", true)
		check(t, err)
		hers, readable, secret := h.file("hers"), h.file("also"), h.file("secret")
		watching := h.acquire(h.roots["also"]).Grant
		if !watching.Log {
			t.Error("the grant does not offer the log")
		}
		owner := api.Holder{ID: h.holder.ID}
		h.holder.ID = strings.Repeat("8", 32)
		got, err := h.user.Claim(h.context(), api.ClaimRequest{Dirs: []api.WantedClaim{
			{Dir: api.ID(h.roots["hers"]), Files: []api.ID{hers, readable, secret}},
			{Dir: api.ID(h.roots["also"]), Files: []api.ID{readable}},
			{Dir: api.ID(h.roots["secret"])},
			{Dir: api.ID(h.roots["hers"]), Parts: []api.ID{api.ID(h.roots["also"])}},
		}})
		check(t, err)
		if first := got.Dirs[0]; !first.Held || !first.Keeps || got.LowSpace || !slices.Equal(first.Refused, []api.ID{readable, secret}) {
			t.Errorf("the user's own directory: %+v", got)
		}
		for _, g := range got.Dirs[1:] {
			if g.Held || g.Keeps || len(g.Claims) > 0 {
				t.Errorf("a forbidden directory: %+v", g)
			}
		}
		check(t, h.user.Unclaim(h.context(), []api.DirectoryClaim{{Dir: readable, Index: 1}}))
		if h.holder.ID = owner.ID; !h.renews(watching) {
			t.Error("a refused request has recalled another holder")
		}
		_, err = h.user.Claim(h.context(), api.ClaimRequest{Dirs: make([]api.WantedClaim, api.MaxClaimedDirs+1)})
		if !object.IsKind(err, object.KindInvalid) {
			t.Errorf("too many directories: %v", err)
		}
	})
}

func TestReadRoutesRecallAllButTheirOwnHolder(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		h := newRestrictedHolder(t)
		h.grant("ana", "hers", "write")
		h.user = h.client // whose credentials the requests below have
		dir, file := h.roots["hers"], h.file("hers")
		inode, entries := "/fs/inodes/"+object.InodeID(file).String(), "/fs/dirs/"+dir.String()
		for i, path := range []string{
			inode, inode + "?room", inode + "/content", inode + "/seek?offset=0", inode + "/names", inode + "/fingerprints", "/fs/contents?inodes=" + object.InodeID(file).String(),
			"/fs/inodes/" + dir.String(), entries + "/entry?name=file", entries + "/entries?plus", "/fs/resolve?bucket=hers&path=file",
		} {
			h.holder.ID = strings.Repeat("abcdef12345"[i:i+1], 32)
			grant := h.acquire(dir).Grant
			_, err := h.user.Claim(h.context(), api.ClaimRequest{Dirs: []api.WantedClaim{{Dir: api.ID(dir), Files: []api.ID{file}}}})
			check(t, err)
			if a := h.ask("GET", path, "", as(h.root), api.HeaderHolder+": "+h.holder.ID); a.status != 200 || !h.renews(grant) {
				t.Errorf("%s by the holder: status %d, or a recall", path, a.status)
			}
			if a := h.ask("GET", path, "", as(h.root)); a.status != 200 || h.renews(grant) {
				t.Errorf("%s by another client: status %d, or no recall", path, a.status)
			}
		}
	})
}
