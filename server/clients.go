package server

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/replication/namespace"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listClients is GET /cluster/clients.
func (s adminAPI) listClients(c *gin.Context) error {
	list, err := s.clusterAdmin.Clients(c.Request.Context())
	if err != nil {
		return object.WithOp(err, "list clients", "", "")
	}
	out := api.ClusterClients{Clients: make([]api.ClusterClient, len(list.Clients)), Problems: list.Problems}
	for i, client := range list.Clients {
		out.Clients[i] = api.ClusterClient{
			ID: client.Session.String(), User: client.User, Address: client.Address,
			Directories: client.Directories, Active: client.Active,
			Lease: leaseStateText(client.Lease), LockedFiles: client.LockedFiles,
		}
	}
	return s.writeJSON(c, http.StatusOK, out)
}

func leaseStateText(state namespace.LeaseState) string {
	switch state {
	case 0:
		return "none"
	case namespace.LeaseActive:
		return "active"
	}
	return "ending"
}

// evictClient is DELETE /cluster/clients/:session.
func (s adminAPI) evictClient(c *gin.Context) error {
	session, err := object.ParseClientID(c.Param("session"))
	if err != nil {
		return err
	}
	ctx, err := unconditional(c)
	if err != nil {
		return err
	}
	e, err := s.clusterAdmin.EvictClient(ctx, session)
	if err != nil {
		return object.WithOp(err, "evict client", "", "")
	}
	return s.writeJSON(c, http.StatusOK, api.Eviction(e))
}
