package snapshots

import (
	"net/http"

	"github.com/gin-gonic/gin"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/server/auth"
	"github.com/skshohagmiah/bucketdb/server/internal/rest"
)

// backupsRoute has the snapshots of backups. It takes the role without which no backup runs: read on
// all buckets, which only an administrator can grant. A reader of one bucket cannot pause its writers.
const backupsRoute = "/buckets/:bucket/backup-snapshots"

// createForBackup is POST /buckets/:bucket/backup-snapshots.
func (s *Service) createForBackup(c *gin.Context, bucket string) error {
	if err := s.Guard.Allow(c, auth.Read, auth.Everything); err != nil {
		return err
	}
	ctx, in, err := rest.JSONMutation[api.NewSnapshot](c, s.IO)
	if err != nil {
		return err
	}
	made, err := s.Node.CreateBackupSnapshot(ctx, bucket, in.Name, rest.Caller(c).User)
	if err != nil {
		return err
	}
	return s.IO.WriteJSON(c, http.StatusCreated, snapshotOf(made))
}

// deleteForBackup is DELETE /buckets/:bucket/backup-snapshots/:snapshot.
func (s *Service) deleteForBackup(c *gin.Context, bucket, name string) error {
	if err := s.Guard.Allow(c, auth.Read, auth.Everything); err != nil {
		return err
	}
	ctx, err := rest.Unconditional(c)
	if err != nil {
		return err
	}
	return s.IO.NoContent(c, s.Node.DeleteBackupSnapshot(ctx, bucket, name, rest.Caller(c).User))
}
