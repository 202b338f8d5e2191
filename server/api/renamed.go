package api

import (
	"context"
	"net/http"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// A rename with HeaderPrefer set to PreferRepresentation (RFC 7240) responds with a Renamed.
const (
	HeaderPrefer         = "Prefer"
	PreferRepresentation = "return=representation"
)

// Renamed has the inodes that a rename has changed, as read afterwards. Any of them may be missing.
type Renamed struct {
	Attr *Record   `json:"attr,omitempty"` // what the new name leads to
	Dirs []*Record `json:"dirs,omitempty"`
}

// RenameAndStat is Rename, and returns the inodes that it has changed.
func (c *Client) RenameAndStat(ctx context.Context, from, to object.Spot, f RenameFlags) (*Renamed, error) {
	k, err := renameCall(from, to, f)
	if err != nil {
		return nil, err
	}
	k.set(HeaderPrefer, PreferRepresentation)
	out := new(Renamed)
	k.acceptRecords()
	k.consume = func(resp *http.Response) error {
		if resp.StatusCode == http.StatusNoContent {
			return nil
		}
		return readRecords(resp, out)
	}
	if _, err = c.do(ctx, k); err != nil {
		return nil, err
	}
	return out, nil
}

func renameCall(from, to object.Spot, f RenameFlags) (*call, error) {
	k := &call{op: "rename", key: from.Name, method: "POST", path: "/fs/dirs/" + from.Dir.String() + "/rename", mutation: true, cumulative: f.Exchange}
	req := RenameRequest{Name: Name(from.Name), NewDir: ID(to.Dir), NewName: Name(to.Name), NoReplace: f.NoReplace, Exchange: f.Exchange}
	if !f.Whiteout {
		return k.withJSON(req)
	}
	// A node of the first release ignores unknown fields, and would rename without the whiteout.
	k.path = "/fs/dirs/" + from.Dir.String() + "/whiteout"
	return k.withJSON(WhiteoutRequest{RenameRequest: req, UID: f.UID, GID: f.GID})
}
