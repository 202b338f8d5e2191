package main

import (
	"testing"

	"github.com/skshohagmiah/bucketdb/cmd/bucketdb/internal/cli"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func TestStoredTextNamesUnknownNodes(t *testing.T) {
	t.Parallel()
	known := api.ClusterNode{ID: "n1", Stored: api.Stored{ChunkBytes: 3 << 20, MetadataBytes: 1 << 20}}
	unknown, removed := api.ClusterNode{ID: "n2"}, api.ClusterNode{ID: "n3", State: "removed"}
	for want, nodes := range map[string][]api.ClusterNode{
		"-":                                    {unknown},
		cli.Bytes(8 << 20):                     {known, known, removed},
		cli.Bytes(4<<20) + ", not counting n2": {known, unknown},
	} {
		if got := storedText(nodes...); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
