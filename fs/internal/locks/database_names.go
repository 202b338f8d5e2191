package locks

import (
	"context"
	"strings"

	"github.com/skshohagmiah/bucketdb/fs/internal/cluster"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// lmdbLockFile is the only name of a shared memory that is taken for one even without a database beside it.
const lmdbLockFile = "lock.mdb"

// guardedNames returns the name of the database, and that of its log if it has one, for the name of a file through
// which a database's programs share memory. For any other name it returns nil.
func guardedNames(name string) []string {
	if name == lmdbLockFile {
		return []string{"data.mdb"}
	}
	if database, ok := strings.CutSuffix(name, "-lock"); ok && isFileName(database) { // LMDB with MDB_NOSUBDIR
		return []string{database}
	}
	if database, ok := strings.CutSuffix(name, "-shm"); ok && isFileName(database) { // SQLite
		return []string{database, database + "-wal"}
	}
	return nil
}

func isFileName(s string) bool { return s != "" && s != "." && s != ".." }

// IsSharedMemory reports whether a name may be that of a database's shared memory. Options.NameOf must know the
// names of such files.
func IsSharedMemory(name string) bool { return guardedNames(name) != nil }

// findDatabase returns the database that lies beside its shared memory, and its log if that exists. It returns nil
// if there is no database.
func (m *Manager) findDatabase(ctx context.Context, shared object.Spot) (files []object.InodeID, _ error) {
	for _, name := range guardedNames(shared.Name) {
		n, err := m.Pipeline.Lookup(ctx, shared.Dir, name)
		switch {
		case cluster.IsMissing(err), cluster.IsGone(err), err == nil && n.Type != object.TypeRegular:
			return files, nil
		case err != nil:
			return nil, err
		}
		files = append(files, n.ID)
	}
	return files, nil
}
