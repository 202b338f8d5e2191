package fs

import (
	"log/slog"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/shm"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestWorkersKeepTheNewestClusterID(t *testing.T) {
	fd, err := shm.Create("journal")
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	// Each worker begins with the ID that the origin or its first response has given it.
	for _, worker := range []struct{ begins, keeps string }{{"a", "a"}, {"", "a"}, {"b", "b"}, {"a", "b"}, {"c", "c"}, {"a", "c"}} {
		j, err := journal.Open(fd, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		client, err := api.NewClient([]string{"http://127.0.0.1:1"}, api.ClientOptions{})
		if err != nil {
			t.Fatal(err)
		}
		client.ExpectCluster(worker.begins)
		pinCluster(client, j)
		if got := client.ClusterID(); got != worker.keeps {
			t.Errorf("%+v: it keeps %q", worker, got)
		}
		client.Close()
	}
}
