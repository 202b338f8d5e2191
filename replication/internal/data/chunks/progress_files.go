package chunks

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/skshohagmiah/bucketdb/replication/internal/node/datadir"
	"github.com/skshohagmiah/bucketdb/storage/vfs"
)

const opProgress = vfs.Op("chunks.progress")

// progress is the content of a file under MetadataPath that only saves work, so failures are logged.
type progress interface {
	scrubSummary | scrubProgress | comparedState
}

// readProgress returns the zero value if the file is missing or cannot be read.
func readProgress[T progress](mgr *Manager, name string) T {
	var content, none T
	b, err := datadir.ReadPrefix(mgr.FS, opProgress, filepath.Join(mgr.MetadataPath, name), 1<<20)
	if err == nil && b != nil {
		err = json.Unmarshal(b, &content)
	}
	if err != nil {
		mgr.Background.LogFailure("reading "+name, err)
		return none
	}
	return content
}

func removeProgress(mgr *Manager, name string) {
	err := mgr.FS.Remove(opProgress, filepath.Join(mgr.MetadataPath, name))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil {
		err = mgr.FS.SyncDir(opProgress, mgr.MetadataPath)
	}
	mgr.Background.LogFailure("removing "+name, err)
}

func writeProgress[T progress](mgr *Manager, name string, content T) (saved bool) {
	b, err := json.Marshal(content)
	if err == nil {
		err = vfs.WriteBytes(mgr.FS, opProgress, filepath.Join(mgr.MetadataPath, name), 0o644, b)
	}
	mgr.Background.LogFailure("saving "+name, err)
	return err == nil
}
