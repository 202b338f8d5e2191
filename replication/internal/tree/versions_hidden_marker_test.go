package tree_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/skshohagmiah/bucketdb/internal/testkit/sim"
	"github.com/skshohagmiah/bucketdb/replication"
	. "github.com/skshohagmiah/bucketdb/replication/internal/nodetest"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/history"
	"github.com/skshohagmiah/bucketdb/replication/internal/tree/listing"
	"github.com/skshohagmiah/bucketdb/replication/internal/types"
)

// A file keeps its birth time if a link, its directory or a mirror brings it to a key.
func TestDeletingAFileOlderThanItsKeysMarkerChangesNoOtherVersion(t *testing.T) {
	for _, way := range []string{"link", "directory"} {
		t.Run(way, func(t *testing.T) {
			sim.Run(t, func(t *testing.T) {
				n, ctx := VersionedNode(t), t.Context()
				MustPut(t, n, "e/k", []byte("arrived"))
				time.Sleep(time.Second)
				MustPut(t, n, "d/k", []byte("deleted"))
				Must(t, n.Delete(ctx, "box", "d/k", replication.Conditions{}))
				if way == "link" {
					Must(t, n.LinkObject(ctx, "box", "e/k", "box", "d/k"))
				} else {
					Must(t, n.RenameObject(ctx, "box", "e/", "box", "d/", replication.RenameFlags{}))
				}
				before := VersionsOf(t, n, 1000)
				WantVersions(t, n, before...)
				_, err := n.DeleteVersion(ctx, "box", "d/k", currentVersion(t, n, "d/k"))
				Must(t, err)
				if after := VersionsOf(t, n, 1000); !slices.Equal(after, before[1:]) {
					t.Errorf("%q has become %q", before, after)
				}
			})
		})
	}
}

// overtakenList calls then after each listing of the current versions.
type overtakenList struct {
	history.Current
	then func()
}

func (l overtakenList) List(ctx context.Context, bucket string, o types.ListOptions) (types.ListPage, error) {
	defer l.then()
	return l.Current.List(ctx, bucket, o)
}

// A lifecycle rule would expire that marker.
func TestMarkerOfAConcurrentDeletionIsNotListedAsNoncurrent(t *testing.T) {
	sim.Run(t, func(t *testing.T) {
		n, ctx := VersionedNode(t), t.Context()
		MustPut(t, n, "k", []byte("1"))
		p := n.Parts
		svc := history.Service{Cluster: p.Cluster, Coord: p.Coord, Paths: p.Paths, Versions: p.Versions,
			Shown:   func(context.Context, string) (history.Stored, error) { return nil, nil },
			Listing: &listing.Service{Coord: p.Coord, Paths: p.Paths}}
		svc.Current = overtakenList{n, func() { Must(t, n.Delete(ctx, "box", "k", replication.Conditions{})) }}
		if page, err := svc.List(ctx, "box", history.VersionOptions{}); err != nil || len(page.Versions) != 1 || page.Versions[0].Marker {
			t.Errorf("the listing has %+v, %v; want only the file", page.Versions, err)
		}
	})
}
