package main

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skshohagmiah/bucketdb/internal/formats"
	"github.com/skshohagmiah/bucketdb/replication/transport"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print the version, the commit, the supported protocol versions and the format revision",
		Args:  cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			commit := strings.TrimSpace(stamped("vcs.revision") + " " + stamped("vcs.time"))
			if commit == "" {
				commit = "unknown: not recorded in this build"
			}
			if stamped("vcs.modified") == "true" {
				commit += ", with local changes"
			}
			_, err := fmt.Fprintf(a.io.out, "bucketdb %s\ncommit   %s\nprotocol %d; compatible with nodes of protocol %d to %d\nrevision %d of its formats\nbuilt by %s for %s/%s\n",
				formats.Release, commit, transport.MaxVersion, transport.MinVersion, transport.MaxVersion, formats.Revision, runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		},
	}
}

// releaseOf returns a node's version number. Nodes up to 0.3.0 report the version of their Go
// module instead, and none for a node that does not respond.
func releaseOf(n api.ClusterNode) string {
	if n.MaxProtocol > 0 && (!formats.Revisions.In(n.MaxProtocol) || n.Version == "") {
		return formats.ReleaseOf(n.MaxProtocol)
	}
	return n.Version
}

// connectedRelease returns the version number of the node that sent s.
func connectedRelease(s api.Cluster) string {
	for _, n := range s.Nodes {
		if n.ID == s.Node {
			n.Version = s.Version
			return releaseOf(n)
		}
	}
	return s.Version
}

// stamped is a setting of the build; "" when the binary has none of that name.
func stamped(key string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == key {
				return s.Value
			}
		}
	}
	return ""
}
