package cluster

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// upgrade is GET /cluster/upgrade.
func (s *Service) upgrade(c *gin.Context) error {
	u, err := s.Node.Upgrade(c.Request.Context())
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusOK, upgradeOf(u))
}

// holdUpgrade is PUT /cluster/upgrade/hold, and the DELETE that undoes it.
func (s *Service) holdUpgrade(c *gin.Context) error {
	ctx, err := rest.Unconditional(c)
	if err == nil {
		err = s.Node.HoldUpgrade(ctx, c.Request.Method == http.MethodPut)
	}
	if object.IsKind(err, object.KindConflict) {
		err = rest.WithHint(err, "an upgrade can be held only before it is finished; GET /cluster/upgrade shows its state")
	}
	return s.IO.NoContent(c, err)
}

// finishUpgrade is POST /cluster/upgrade/finish.
func (s *Service) finishUpgrade(c *gin.Context) error {
	ctx, err := rest.Unconditional(c)
	if err == nil {
		err = s.Node.FinishUpgrade(ctx)
	}
	return s.IO.NoContent(c, err)
}

func upgradeOf(u *replication.UpgradeStatus) *api.Upgrade {
	out := &api.Upgrade{State: string(u.State), Release: u.Release, Protocol: u.Protocol, ReturnTo: u.ReturnTo, FinishesIn: u.FinishesIn,
		Nodes: make([]api.UpgradeNode, len(u.Nodes))}
	for i, n := range u.Nodes {
		out.Nodes[i] = api.UpgradeNode{ID: n.ID, Release: n.Release, Protocol: n.Protocol, Reachable: n.Reachable, Error: n.Error,
			Ran: n.Ran, Held: n.Held, CanReturn: n.CanReturn}
	}
	return out
}
