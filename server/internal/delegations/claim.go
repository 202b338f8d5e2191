package delegations

import (
	"net/http"
	"slices"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// claim is POST /fs/delegations/claim.
func (s *Service) claim(c *gin.Context) error {
	if _, err := s.requireHolder(c); err != nil {
		return err
	}
	ctx, in, err := rest.JSONMutation[api.ClaimRequest](c, s.IO)
	if err != nil {
		return err
	}
	inos, err := inodesOf(in)
	if err != nil {
		return err
	}
	// An entry recalls delegations before the log can refuse it, so it must name nothing forbidden.
	writable, err := s.writable(c, inos)
	if err != nil {
		return err
	}
	out := api.Claimed{Dirs: make([]api.GrantedClaim, len(in.Dirs)), Tails: s.Node.TakesTails()}
	wanted := make([]replication.WantedClaim, len(in.Dirs)) // a zero one gets nothing
	for i, w := range in.Dirs {
		parts, forbidden := writable.divide(w.Parts)
		if writable[object.InodeID(w.Dir)] && len(forbidden) == 0 {
			wanted[i] = replication.WantedClaim{Dir: object.InodeID(w.Dir), Parts: parts}
			wanted[i].Files, out.Dirs[i].Refused = writable.divide(w.Files)
		}
	}
	granted, err := s.Node.Claim(ctx, wanted)
	if err != nil {
		return object.WithOp(err, "claim", "", "")
	}
	s.describeClaims(c, granted, &out)
	return s.IO.WriteJSON(c, http.StatusOK, out)
}

// inodesOf returns all inodes of a request, unless it is too large.
func inodesOf(in api.ClaimRequest) (inos []object.InodeID, _ error) {
	parts, files := 0, 0
	for _, w := range in.Dirs {
		parts, files = parts+len(w.Parts), files+len(w.Files)
		for _, id := range slices.Concat([]api.ID{w.Dir}, w.Parts, w.Files) {
			inos = append(inos, object.InodeID(id))
		}
	}
	if len(in.Dirs) > api.MaxClaimedDirs || files > api.MaxClaimedFiles || parts > api.MaxDelegationList {
		return nil, object.Errorf(object.KindInvalid, "a request claims up to %d directories, %d parts and %d files",
			api.MaxClaimedDirs, api.MaxDelegationList, api.MaxClaimedFiles)
	}
	return inos, nil
}

type inodeSet map[object.InodeID]bool

// writable returns those of some inodes that the caller may change. A forbidden one looks like a deleted one.
func (s *Service) writable(c *gin.Context, inos []object.InodeID) (inodeSet, error) {
	allowed, err := s.Scope.FilterAuthorized(c, inos, auth.Write)
	set := inodeSet{}
	for _, ino := range allowed {
		set[ino] = true
	}
	return set, err
}

func (set inodeSet) divide(ids []api.ID) (in []object.InodeID, out []api.ID) {
	for _, id := range ids {
		if set[object.InodeID(id)] {
			in = append(in, object.InodeID(id))
		} else {
			out = append(out, id)
		}
	}
	return in, out
}

// describeClaims adds the node's outcome to the response.
func (s *Service) describeClaims(c *gin.Context, granted []replication.GrantedClaim, out *api.Claimed) {
	newFiles := map[object.InodeID]api.Inode{} // by bucket
	for i, g := range granted {
		item := &out.Dirs[i]
		item.Held, out.LowSpace = g.Held, out.LowSpace || g.NoSpace
		for _, id := range g.Refused {
			item.Refused = append(item.Refused, api.ID(id))
		}
		for _, claim := range g.Claims {
			item.Claims = append(item.Claims, api.DirectoryClaim{Dir: api.ID(claim.Dir), Index: claim.Index})
		}
		if g.Dir == nil {
			continue
		}
		// A record says this only of regular files, so one stands for those of the directory.
		file, known := newFiles[g.Dir.Home()]
		if !known {
			file = s.Records.WithSpace(c, &object.Inode{ID: g.Dir.ID, Type: object.TypeRegular, Nlink: 1, Bucket: g.Dir.Home(), Scheme: g.Dir.Scheme})
			newFiles[g.Dir.Home()] = file
		}
		if file.Inode != nil {
			item.Keeps, out.LowSpace = file.Keeps, out.LowSpace || file.Room != nil
		}
	}
}
