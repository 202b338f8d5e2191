package recount

import (
	"context"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/replication/recovery"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// maxFailing is how long failures to place the directories keep clients out, while all nodes respond.
const maxFailing = time.Minute

// AwaitDirectories returns when clients may enter: a client that saw a directory under two names
// could empty both by removing one. index is one that the control group has reached since this
// process started. It calls waiting before each pause, with the error of its last look, if any.
func (svc *Service) AwaitDirectories(ctx context.Context, index uint64, waiting func(error)) error {
	svc.startEra.Store(recovery.Era(index))
	for era := svc.startEra.Load(); era > 0; {
		root, err := svc.Coord.GetAttr(ctx, object.RootInode)
		if err == nil && stateOf(root, era).admitsClients() {
			break
		}
		waiting(err)
		if err := wait.Sleep(ctx, pollInterval); err != nil {
			return err
		}
	}
	return nil
}

// CheckRemoval returns an error if the nodes serve although a directory may have two names, unless the
// operator has lifted the hold that the recovery set.
func (svc *Service) CheckRemoval(ctx context.Context) error {
	if svc.Cluster.Recounted() {
		return nil
	}
	s, known := svc.localState()
	if !known { // as while the local replica is damaged
		s.Era = svc.startEra.Load()
	}
	if s.Era == 0 || known && !s.hasUnplaced() {
		return nil
	}
	root, err := svc.Coord.GetAttr(ctx, object.RootInode) // the local replica may lag
	if err != nil || !stateOf(root, s.Era).hasUnplaced() {
		return err
	}
	if cluster, err := svc.Coord.Control(ctx); err != nil || !cluster.Settings.Hold {
		return err
	}
	return object.Errorf(object.KindReadOnly, "files cannot be removed until the recovered cluster has checked its directories, "+
		"because one may have two names for the same files: see 'bucketdb cluster status'")
}

func (s state) hasUnplaced() bool { return s.due && s.Stage == placingDirectories }

func (s state) admitsClients() bool {
	return !s.hasUnplaced() || s.Overdue
}

// admitIfOverdue takes a failure of the recount. It lets clients in once failures that no missing node
// explains have lasted for maxFailing, because damage in one place must not keep them from all data.
func (svc *Service) admitIfOverdue(ctx context.Context, cause error) {
	s, known := svc.localState()
	switch {
	case !known || s.admitsClients() || slices.ContainsFunc(svc.Cluster.Others(), func(id string) bool { return !svc.Responds(id) }):
		svc.failingSince = time.Time{}
	case svc.failingSince.IsZero():
		svc.failingSince = time.Now()
	case time.Since(svc.failingSince) >= maxFailing:
		svc.Log.Error("serving although the directories could not be checked; removals are refused, because a directory that was "+
			"moved shortly before the recovery may have two names for the same files", "err", cause)
		s.Overdue = true
		svc.Background.LogFailure("admitting clients after a recovery", svc.saveProgress(ctx, s.progress))
	}
}
